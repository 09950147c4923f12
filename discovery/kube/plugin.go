package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
)

// pluginTimeout leaves time for a login in a browser.
const pluginTimeout = 2 * time.Minute

// credentialPlugin is the program that a kubeconfig file names to get credentials, as for EKS, GKE and AKS.
type credentialPlugin struct {
	APIVersion string `yaml:"apiVersion"`
	Command    string
	Args       []string
	Env        []struct{ Name, Value string }

	mu   sync.Mutex
	last *credentials
}

// credentials is the status of an ExecCredential.
type credentials struct {
	Token, ClientCertificateData, ClientKeyData string
	ExpirationTimestamp                         time.Time
}

// supply runs the plugin, and makes p use its credentials.
func (x *credentialPlugin) supply(p *config.DiscoveryProvider, files inlineFiles, dir string) error {
	if strings.Contains(x.Command, "/") && !filepath.IsAbs(x.Command) {
		x.Command = dir + "/" + x.Command
	}
	first, err := x.current()
	if err != nil {
		return err
	}
	add := func(at *string, name string, field func(*credentials) string) {
		if field(first) == "" {
			return
		}
		*at = name
		files[name] = func() ([]byte, error) {
			c, err := x.current()
			if err != nil {
				return nil, err
			}
			return []byte(field(c)), nil
		}
	}
	add(&p.TokenFile, "token", func(c *credentials) string { return c.Token })
	add(&p.Certificate, "clientCertificateData", func(c *credentials) string { return c.ClientCertificateData })
	add(&p.CertificateKey, "clientKeyData", func(c *credentials) string { return c.ClientKeyData })
	return nil
}

// current returns the credentials, and runs the plugin if they have expired.
func (x *credentialPlugin) current() (*credentials, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c := x.last; c != nil && (c.ExpirationTimestamp.IsZero() || time.Now().Before(c.ExpirationTimestamp)) {
		return c, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), pluginTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, x.Command, x.Args...)
	cmd.Stderr = os.Stderr // for instructions to log in
	cmd.Env = append(os.Environ(), fmt.Sprintf(`KUBERNETES_EXEC_INFO={"apiVersion":%q,"kind":"ExecCredential","spec":{"interactive":false}}`, x.APIVersion))
	for _, variable := range x.Env {
		cmd.Env = append(cmd.Env, variable.Name+"="+variable.Value)
	}
	var result struct{ Status *credentials }
	text, err := cmd.Output()
	if err == nil && (json.Unmarshal(text, &result) != nil || result.Status == nil) {
		err = errors.New("its output is not an ExecCredential")
	}
	if err != nil {
		return nil, fmt.Errorf("the credential plugin %q has failed: %w", x.Command, err)
	}
	x.last = result.Status
	return x.last, nil
}
