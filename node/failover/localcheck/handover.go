package localcheck

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
)

const handoverKind = admin.FirstHandoverKind + 40

// savedCheck is what the old process of an upgrade sends for a check.
type savedCheck struct {
	Path string   `json:"path"`
	Args []string `json:"args,omitempty"`
	state
}

// Handover implements admin.HandoverSource.
func (svc *Service) Handover() admin.Handover {
	return admin.Handover{Kind: handoverKind, Save: svc.save, Load: svc.load}
}

func (svc *Service) save(w io.Writer) error {
	var list []savedCheck
	for _, c := range svc.snapshot() {
		list = append(list, savedCheck{Path: c.conf.Path, Args: c.conf.Args, state: c.state})
	}
	if len(list) == 0 {
		return nil
	}
	return json.NewEncoder(w).Encode(list)
}

// load makes the saved checks those of the previous configuration, so that the upgrade continues like a reload.
func (svc *Service) load(text []byte) error {
	var list []savedCheck
	if err := json.Unmarshal(text, &list); err != nil {
		return fmt.Errorf("cannot read the state of the local checks, so they count as passing: %w", err)
	}
	svc.mu.Lock()
	defer svc.mu.Unlock()
	for _, saved := range list {
		conf := &config.LocalCheck{Program: config.Program{Path: saved.Path, Args: saved.Args}}
		svc.checks = append(svc.checks, &check{conf: conf, name: uniqueName(saved.Path, svc.checks), state: saved.state})
	}
	return nil
}
