package lbtest

import (
	"github.com/weir-lb/weir/config"
)

// ReloadShared activates conf as a version of the shared configuration that has the given stored secrets.
func (b *Balancer) ReloadShared(conf string, secrets map[string]string) error {
	b.tb.Helper()
	own, err := b.Load("cluster { name c; node n; listen 127.0.0.1; secret secret; data data; } shared_config { ports 1-65535; }")
	if err != nil {
		return err
	}
	cfg, err := config.LoadSharedConfig(own, singleFileVersion{text: conf, secrets: secrets})
	if err != nil {
		return err
	}
	b.replacePorts(cfg)
	p, err := b.Prepare(cfg)
	if err == nil {
		p.Start()
	}
	return err
}

// singleFileVersion implements config.SharedConfigFiles.
type singleFileVersion struct {
	text    string
	secrets map[string]string
}

func (v singleFileVersion) MainFile() string { return "/shared/main.conf" }

func (v singleFileVersion) Include(string) ([]byte, error) { return []byte(v.text), nil }

func (v singleFileVersion) Glob(string) ([]string, error) { return nil, nil }

func (v singleFileVersion) IsNodeLocal(string) bool { return false }

func (v singleFileVersion) Data(string) (string, []byte, error) { return "", nil, config.ErrNotPacked }

func (v singleFileVersion) Secret(name string) (value string, ok bool) {
	value, ok = v.secrets[name]
	return value, ok
}
