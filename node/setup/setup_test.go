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
		"weir3-abc":                    "newer version",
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
		text := "http {}" + formatBlock("cluster", append(token.Directives, []string{"data", "d"}, []string{"secret", "s"}))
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
	token := NewToken("shop", []string{"192.0.2.20/24"})
	token.Directives = append(token.Directives, []string{"allow", "192.0.2.0/24"})
	plan, err := PrepareInit(o, token, node)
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
	if _, err := os.Stat(plan.bootstrapFile()); err != nil || cfg.Cluster.Expect != 0 {
		t.Errorf("the node must bootstrap only through its data directory: %v, expect %d", err, cfg.Cluster.Expect)
	}
	if text, _ := os.ReadFile(o.File); strings.Count(string(text), "\n") != strings.Count(string(text), "\r\n") {
		t.Errorf("mixed line breaks: %q", text)
	}
	if _, err := PrepareInit(o, token, node); err == nil || !strings.Contains(err.Error(), `already belongs to cluster "shop"`) {
		t.Errorf("second plan: %v", err)
	}
	if got, err := TokenFromConfig(cfg, []string{"192.0.2.2:7946"}); err != nil || !reflect.DeepEqual(got.Secret, token.Secret) || len(got.Directives) != 4 {
		t.Errorf("token: %v, %v", got, err)
	}

	rotated := transport.NewSecret()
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

func TestJoinReusesClusterBlock(t *testing.T) {
	t.Parallel()
	const rest = "name shop; node a; listen 192.0.2.2; data d; secret s;\n}\nshared_config {}\n"
	for _, c := range []struct {
		text string
		node NodeOptions
		want string // the new text, or part of the error
	}{
		{"cluster {\n" + rest, NodeOptions{}, "cluster {\n    join    192.0.2.1:7946;\n" + rest},
		{"cluster {\njoin 192.0.2.2;" + rest, NodeOptions{Name: "a"}, "cluster {\n    join    192.0.2.1:7946;\njoin 192.0.2.2;" + rest},
		{"cluster {\njoin 192.0.2.3;" + rest, NodeOptions{Listen: "192.0.2.2"}, "cluster {\njoin 192.0.2.3;" + rest},
		{"cluster { " + rest, NodeOptions{}, `add "join 192.0.2.1:7946;"`},
		{"cluster {\n" + rest, NodeOptions{Name: "b"}, "the options differ"},
		{"cluster {\n" + strings.Replace(rest, "shop", "bank", 1), NodeOptions{}, `already belongs to cluster "bank"`},
	} {
		o := config.Options{File: filepath.Join(t.TempDir(), "weir.conf")}
		if err := os.WriteFile(o.File, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		plan, err := prepareFileChanges(o, tokenWith("allow", "all"), c.node)
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: %v", c.text, err)
			}
			continue
		}
		err = plan.Apply()
		if text, _ := os.ReadFile(o.File); err != nil || string(text) != c.want {
			t.Errorf("after Apply: %v, %q", err, text)
		}
		err = plan.Revert()
		if text, _ := os.ReadFile(o.File); err != nil || string(text) != c.text {
			t.Errorf("after Revert: %v, %q", err, text)
		}
	}
}

// FuzzMemberBlock checks that the shared_config block from a member adds nothing else to a configuration.
func FuzzMemberBlock(f *testing.F) {
	f.Add("read", "/srv/www")
	f.Add("include", "/etc/passwd")
	f.Add("read", `/a"; } user root; shared_config { read "/b`)
	f.Fuzz(func(t *testing.T, name, arg string) {
		directives := [][]string{{name, arg}}
		if checkSharedDirectives(directives) != nil {
			return
		}
		text := "cluster { name shop; node a; data d; secret s; }" + formatBlock("shared_config", directives)
		cfg, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
		if name == "include" || (err == nil && cfg.User != "") {
			t.Errorf("injected:\n%s", text)
		}
	})
}

func TestTokenCopiesParametersOfVirtualIPs(t *testing.T) {
	t.Parallel()
	const lines = "address 192.0.2.8/24 distribute; address 192.0.2.9/24 keep_connections=off;"
	text := "http {} cluster { name shop; data d; secret s; " + lines + " }"
	cfg, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
	if err != nil {
		t.Fatal(err)
	}
	block := formatBlock("cluster", tokenWithSettings(cfg, []string{"192.0.2.2:7946"}).Directives)
	if !strings.Contains(strings.Join(strings.Fields(block), " "), lines) {
		t.Errorf("got %s", block)
	}
}
