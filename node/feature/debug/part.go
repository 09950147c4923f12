package debug

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/redact"
	"github.com/weir-lb/weir/node/transport"
)

// The names of the parts. All but partState are one file of that name.
const (
	partProcess    = "process.json"
	partGoroutines = "goroutine.pprof"
	partHeap       = "heap.pprof"
	partCPU        = "cpu.pprof"
	partState      = "state"
)

const (
	// maxPartBytes keeps a part within one RPC, which compresses its base64 again.
	maxPartBytes     = transport.MaxBodySize * 9 / 10
	maxContentsBytes = 128 << 20
	// These leave time to send the log within partTimeout.
	configTimeout = 5 * time.Second
	statusTimeout = 3 * time.Second
)

// Part is some of a node's data, or the reason why it is missing. It is a node-to-node format.
type Part struct {
	Node  string `json:"node"`
	Name  string `json:"name"`           // empty if all parts of the node are missing
	Data  []byte `json:"data,omitempty"` // Contents as gzipped JSON
	Error string `json:"error,omitempty"`
}

// Contents is the decoded data of a Part. Its maps are keyed by file name.
type Contents struct {
	Texts    map[string]string `json:"texts,omitempty"`
	Profiles map[string][]byte `json:"profiles,omitempty"`
	Missing  map[string]string `json:"missing,omitempty"` // the reasons
	// Names lists the names that the redacted configuration shows, and that other documents may therefore show too.
	Names []string `json:"names,omitempty"`
}

// Decode returns the contents of p.
func (p *Part) Decode() (c Contents, err error) {
	if p.Error != "" {
		return c, errors.New(p.Error)
	}
	r, err := gzip.NewReader(bytes.NewReader(p.Data))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(r, maxContentsBytes)).Decode(&c)
	}
	return c, err
}

func (c *Contents) encode() ([]byte, error) {
	var data bytes.Buffer
	w := gzip.NewWriter(&data)
	if err := errors.Join(json.NewEncoder(w).Encode(c), w.Close()); err != nil {
		return nil, err
	}
	if data.Len() > maxPartBytes {
		return nil, fmt.Errorf("larger than %d KB when compressed", maxPartBytes>>10)
	}
	return data.Bytes(), nil
}

func (svc *Service) localPart(ctx context.Context, request partRequest) Part {
	var data []byte
	var err error
	switch request.Name {
	case partState:
		data, err = svc.encodeState(ctx)
	case partProcess:
		data, err = svc.encodeProcess()
	default:
		data, err = svc.encodeProfile(ctx, request)
	}
	if err != nil {
		return Part{Error: err.Error()}
	}
	return Part{Data: data}
}

// encodeState returns the configuration, the status and the log. They are one part because the last two need the names in the first.
func (svc *Service) encodeState(ctx context.Context) ([]byte, error) {
	c := Contents{Texts: map[string]string{}, Missing: map[string]string{}}
	whole, err := within(ctx, svc, configTimeout, func(context.Context) (Contents, error) {
		r := redact.New()
		texts := svc.redactConfig(r)
		return Contents{Texts: texts, Names: r.Names()}, nil
	})
	if err != nil {
		c.Missing["config"] = err.Error()
		whole.Texts = map[string]string{}
	}
	r := redact.New()
	r.Allow(whole.Names...)
	if text, err := svc.redactStatus(ctx, r); err != nil {
		c.Missing["status.json"] = err.Error()
	} else {
		c.Texts["status.json"] = string(text)
	}
	c.Texts["error.log"] = string(r.Log(svc.sources.Log.Entries()))

	whole.Missing = c.Missing
	maps.Copy(whole.Texts, c.Texts)
	data, err := whole.encode()
	if err != nil {
		c.Missing["config"] = err.Error()
		return c.encode()
	}
	return data, nil
}

func (svc *Service) redactStatus(ctx context.Context, r *redact.Redactor) ([]byte, error) {
	type view struct{ status, nodes any }
	v, err := within(ctx, svc, statusTimeout, func(context.Context) (view, error) {
		return view{status: svc.sources.Status(), nodes: svc.env.AllNodes()}, nil
	})
	if err != nil {
		return nil, err
	}
	r.AllowNamesIn(v.nodes)
	r.AllowNamesIn(v.status)
	return r.JSON(v.status)
}

// redactConfig returns the files of the running configuration, which may differ from those on the disk.
func (svc *Service) redactConfig(r *redact.Redactor) map[string]string {
	texts := map[string]string{}
	cfg := svc.balancer.Config()
	if cfg == nil {
		return texts
	}
	add := func(dir string, cfg *config.Config) {
		for _, f := range r.Files(cfg) {
			texts[dir+path.Clean("/"+f.Name)] = string(f.Text)
		}
	}
	add("config", cfg.LocalConfig())
	if cfg.IsGenerated {
		texts["ingress.conf"] = string(r.Directives(cfg, svc.sources.Generated().Blocks))
	} else if cfg.Own != nil {
		add("shared-config", cfg)
	}
	if globals, err := config.ParseUnexpanded(config.File{Text: []byte(svc.sources.GlobalDirectives)}); err == nil && len(globals) > 0 {
		texts["command-line.conf"] = string(r.Directives(cfg.LocalConfig(), globals))
	}
	return texts
}
