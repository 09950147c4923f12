package setup

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

func tokenWith(line ...string) *Token {
	t := NewToken("shop", []string{"192.0.2.20/24"})
	t.Directives = append(t.Directives, []string{"join", "192.0.2.1:7946"}, line)
	return t
}

func TestParseToken(t *testing.T) {
	t.Parallel()
	want := tokenWith("allow", "192.0.2.0/24")
	text := want.Encode()
	if got, err := ParseToken([]byte("\ufeff" + text[:50] + "\r\n  " + text[50:] + "\r\n")); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	for text, want := range map[string]string{
		"":                             "must start with",
		"weir2-abc":                    "newer version",
		text[:len(text)-8]:             "incomplete or damaged",
		NewToken("shop", nil).Encode(): "no address to join",
		tokenWith("include", "/etc/passwd").Encode():                 "must not contain",
		tokenWith("address", "192.0.2.9/24", "run=/bin/sh").Encode(): "must not contain",
	} {
		if _, err := ParseToken([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// FuzzParseToken checks that a token adds nothing but its own directives to a configuration.
func FuzzParseToken(f *testing.F) {
	f.Add("192.0.2.0/24")
	f.Add(`all"; } user root; cluster { name "x`)
	f.Add("all;}user root;#\\")
	f.Fuzz(func(t *testing.T, word string) {
		ParseToken([]byte(tokenPrefix + word)) //nolint:errcheck // it must only not panic
		token, err := ParseToken([]byte(tokenWith("allow", word).Encode()))
		if err != nil {
			return
		}
		text := "http {}" + formatClusterBlock(append(token.Directives, []string{"data", "d"}, []string{"secret", "s"}))
		cfg, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
		if err == nil && (cfg.User != "" || cfg.Cluster.Name != "shop") {
			t.Errorf("injected:\n%s", text)
		}
	})
}

func TestPlan(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := config.Options{File: filepath.Join(dir, "weir.conf")}
	const original = "\ufeffhttp {}\r\n# no final line break"
	if err := os.WriteFile(o.File, []byte(original), 0o640); err != nil {
		t.Fatal(err)
	}
	node := NodeOptions{Name: "lb2", Listen: "192.0.2.2", DataDir: filepath.Join(dir, "my data")}
	token := tokenWith("allow", "192.0.2.0/24")
	plan, err := PrepareFileChanges(o, token, node)
	if err == nil {
		err = plan.Apply()
	}
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(o)
	if err != nil || cfg.Data != node.DataDir || cfg.Cluster.Node != "lb2" || cfg.Shared == nil {
		t.Fatalf("%+v, %v", cfg, err)
	}
	if text, _ := os.ReadFile(o.File); strings.Count(string(text), "\n") != strings.Count(string(text), "\r\n") {
		t.Errorf("mixed line breaks: %q", text)
	}
	if _, err := PrepareFileChanges(o, token, node); err == nil || !strings.Contains(err.Error(), `already belongs to cluster "shop"`) {
		t.Errorf("second plan: %v", err)
	}
	if got, err := TokenFromConfig(cfg, []string{"192.0.2.2:7946"}); err != nil || !reflect.DeepEqual(got.Secret, token.Secret) || len(got.Directives) != 4 {
		t.Errorf("token: %v, %v", got, err)
	}

	rotated := transport.NewSecret()
	if err := os.Mkdir(cfg.Data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(cfg.Data, cluster.RotatedSecretFile), rotated.Format(), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := TokenFromConfig(cfg, nil); err != nil || !reflect.DeepEqual(got.Secret, rotated.Bytes()) {
		t.Errorf("token after a rotation: %v, %v", got, err)
	}

	err = plan.Revert()
	text, _ := os.ReadFile(o.File)
	if _, statErr := os.Stat(cfg.Cluster.Secret); err != nil || string(text) != original || statErr == nil {
		t.Errorf("after Revert: %v, %q, secret: %v", err, text, statErr)
	}
}
