package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/admin"
)

// startRefusingServer returns the URL of a server whose refusals name the token's last character, and try to clear the screen. It also
// points the default configuration at a missing file.
func startRefusingServer(t *testing.T) string {
	t.Setenv("WEIR_CONF", filepath.Join(t.TempDir(), "local.conf"))
	for _, name := range []string{serverEnvVar, tokenEnvVar, tokenFileEnvVar, caFileEnvVar, pinEnvVar} {
		t.Setenv(name, "")
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := "-" + admin.TokenOf(r.Header)
		w.WriteHeader(http.StatusForbidden)
		_ = json.NewEncoder(w).Encode(admin.ErrorBody{Error: admin.Errorf(admin.Forbidden, "server refuses %s \x1b[2J\u009b2J", token[len(token)-1:])})
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestNoCommandUsesLocalNodeWithServer fails for a new command that needs the node, but is missing from needsLocalNode.
func TestNoCommandUsesLocalNodeWithServer(t *testing.T) {
	url := startRefusingServer(t)
	t.Chdir(t.TempDir())
	check := func(group string, v subcommand) {
		name := fullCommandName(group, v.name)
		args := slices.Concat(strings.Fields(name), slices.Repeat([]string{"1"}, v.minArgs), []string{"--server", url})
		out := runWithOutput(host.Host{}, args...)
		isRefused := strings.Contains(out, "does not work with --server")
		if isRefused != new(commandOptions).needsLocalNode(name) || strings.Contains(out, "local.conf") || strings.Contains(out, "sudo") {
			t.Errorf("weir %s: %s", name, out)
		}
	}
	for _, c := range commands() {
		if c.handler != nil {
			check("", c.subcommand)
		}
		for _, v := range c.subcommands {
			check(c.name, v)
		}
	}
}

func TestRemoteOptions(t *testing.T) {
	url := startRefusingServer(t)
	t.Chdir(t.TempDir())
	const secret = "weir_0123456789012345678901234567890123456789"
	if err := os.WriteFile("token", []byte(secret+"f\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		line, want string // words of the form NAME=VALUE before "weir" are variables
		code       int
	}{
		{"weir status --server URL", "server refuses -", 1},
		{"weir status --server URL -o json", `\u009b2J`, 1},
		{"weir explain --server URL http://a/", "server refuses", 1},
		{"WEIR_SERVER=URL WEIR_TOKEN=SECRETe weir status", "server refuses e", 1},
		{"WEIR_SERVER=URL WEIR_TOKEN=SECRETe WEIR_TOKEN_FILE=token weir status", "server refuses f", 1},
		{"WEIR_SERVER=invalid WEIR_TOKEN_FILE=missing weir status --server URL --token-file token", "server refuses f", 1},
		{"WEIR_TOKEN=SECRET weir status", "local.conf", 1},
		{"WEIR_SERVER=URL weir status --socket none.sock", "unix:none.sock", 3},
		{"WEIR_SERVER=URL weir status -c none.conf", "none.conf", 1},
		{"WEIR_SERVER=URL weir explain --offline http://a/", "local.conf", 1},
		{"WEIR_SERVER=URL weir node drain", "but WEIR_SERVER is set", 2},
		{"WEIR_SERVER=URL weir node drain --socket none.sock", "unix:none.sock", 3},
		{"WEIR_SERVER=URL weir -s reload", "but WEIR_SERVER is set", 1},
		{"weir -s reload --server URL", "work only on a node", 1},
		{"weir status --server URL -c none.conf", "cannot be combined with -c", 2},
		{"weir status --server=", "the server URL is empty", 2},
		{"weir status --token-file token", "need --server", 2},
		{"weir status --server lb1:7948", "such as https://lb1:7948", 2},
		{"weir status --server https://me:SECRET@localhost", "cannot hold credentials", 2},
		{"weir status --server URL --token-file SECRET", "take the name of a file", 2},
		{"weir status --server URL --token-file=", "cannot read the token file", 2},
		{"weir status --server URL --pin SECRET", "invalid pin", 2},
		{"weir status --server URL --pin=", "the pin is empty", 2},
		{"weir status --server URL --ca-file token", "it has no PEM certificate", 2},
		{"weir cluster leave --server URL,URL/api", "only one server", 2},
	} {
		t.Run(test.line, func(t *testing.T) {
			variables, args, _ := strings.Cut(strings.NewReplacer("URL", url, "SECRET", secret).Replace(test.line), "weir ")
			for variable := range strings.FieldsSeq(variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			out := runWithOutput(host.Host{}, strings.Fields(args)...)
			if !strings.Contains(out, test.want) || !strings.HasSuffix(out, fmt.Sprint("exit ", test.code)) {
				t.Errorf("got %q, want %q and exit code %d", out, test.want, test.code)
			}
			if strings.Contains(out, secret) || strings.ContainsAny(out, "\x1b\u009b") {
				t.Errorf("the output has the token or a control character: %q", out)
			}
		})
	}
}
