package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
)

// The environment variables that stand in for the options of remoteOptions.
const (
	serverEnvVar    = "WEIR_SERVER"
	tokenEnvVar     = "WEIR_TOKEN"
	tokenFileEnvVar = "WEIR_TOKEN_FILE"
	caFileEnvVar    = "WEIR_CA_FILE"
	pinEnvVar       = "WEIR_PIN"
)

// remoteOptions holds the options that select a server on the network. They are lists so that an empty value, probably an unset
// shell variable, differs from an absent option.
type remoteOptions struct {
	servers, pins       []string
	tokenFiles, caFiles []string // the last one counts
}

func remoteOptionNames() []string { return []string{"--server", "--token-file", "--ca-file", "--pin"} }

// needsLocalNode reports whether a command works only on a node: it controls the process, or uses the node's own files.
func (o *commandOptions) needsLocalNode(name string) bool {
	switch name {
	case "upgrade", "node drain", "node up", "cluster init", "cluster join", "cluster restart", "cluster upgrade", "cluster recover":
		return true
	}
	return false
}

// localOption returns the name of a given option that selects the weir on this machine, or "".
func (o *commandOptions) localOption() string {
	switch {
	case o.controlSocketPath != "":
		return "--socket"
	case o.offline:
		return "--offline"
	}
	return o.nginxFlags.localOption()
}

func (f *nginxFlags) localOption() string {
	switch {
	case f.configFile != "":
		return "-c"
	case f.prefix != "":
		return "-p"
	case f.globalDirectives != "":
		return "-g"
	}
	return ""
}

// isRemote reports whether the command goes to a server on the network. The command line wins over the environment.
func (o *commandOptions) isRemote() (bool, error) {
	r := &o.remote
	local := o.localOption()
	switch {
	case r.servers != nil && local != "":
		return false, &usageError{fmt.Sprintf("--server cannot be combined with %s, which selects the weir on this machine", local)}
	case r.servers != nil, local == "" && os.Getenv(serverEnvVar) != "":
		return true, nil
	case len(r.pins)+len(r.tokenFiles)+len(r.caFiles) > 0:
		return false, &usageError{"--token-file, --ca-file and --pin need --server or " + serverEnvVar + ", and none of -c, -p, -g and --socket"}
	}
	return false, nil
}

// needsLocalNodeError returns the refusal of a command that a server cannot run. isExplicit says that --server was given.
func needsLocalNodeError(name string, isExplicit bool) error {
	if isExplicit {
		return &usageError{fmt.Sprintf(`"weir %s" does not work with --server; run it on the node`, name)}
	}
	return &usageError{fmt.Sprintf(`"weir %s" works only on a node, but %s is set; to act on this machine, unset it or add -c FILE`, name, serverEnvVar)}
}

// newRemote returns the connection to the servers for the named command.
func (o *commandOptions) newRemote(p *Program, name string) (*control.Remote, error) {
	if o.needsLocalNode(name) {
		return nil, needsLocalNodeError(name, o.remote.servers != nil)
	}
	options := control.RemoteOptions{URLs: splitList(valuesOrEnv(o.remote.servers, serverEnvVar)), UserAgent: "weir/" + p.Version, Host: p.Host}
	var err error
	options.Token, err = o.remote.token()
	if err == nil {
		options.Trust, err = o.remote.trust()
	}
	if err != nil {
		return nil, &usageError{err.Error()}
	}
	remote, err := control.NewRemote(options)
	if err != nil {
		return nil, &usageError{err.Error()}
	}
	if name == "cluster leave" {
		if remote.ServerCount() > 1 {
			return nil, &usageError{`"weir cluster leave" removes the node that receives it, so it takes only one server; ` +
				`use "weir cluster remove NODE"`}
		}
		remote.SingleAttempt = true
	}
	return remote, nil
}

// valuesOrEnv returns the values of an option or, if there are none, that of an environment variable that is not empty.
func valuesOrEnv(values []string, variable string) []string {
	if values == nil && os.Getenv(variable) != "" {
		return []string{os.Getenv(variable)}
	}
	return values
}

// splitList splits values at commas and white space.
func splitList(values []string) []string {
	return strings.FieldsFunc(strings.Join(values, ","), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// token returns the API token, or "" if none is given.
func (r *remoteOptions) token() (string, error) {
	source := tokenEnvVar
	text := []byte(os.Getenv(tokenEnvVar))
	if files := valuesOrEnv(r.tokenFiles, tokenFileEnvVar); files != nil {
		name := files[len(files)-1]
		var err error
		text, err = readCredentialFile(name)
		if err != nil && looksLikeToken(name) {
			return "", fmt.Errorf("--token-file and %s take the name of a file; put the token itself into %s", tokenFileEnvVar, tokenEnvVar)
		}
		if err != nil {
			return "", fmt.Errorf("cannot read the token file %q: %w", name, err)
		}
		source = fmt.Sprintf("token file %q", name)
	} else if len(text) == 0 {
		return "", nil
	}
	token, err := control.ParseToken(text)
	if err != nil {
		return "", fmt.Errorf("invalid %s: %w", source, err)
	}
	return token, nil
}

// looksLikeToken reports whether a word of the command line is probably an API token, which no message may repeat.
func looksLikeToken(word string) bool {
	const minTokenLen = 30
	return strings.HasPrefix(word, admin.TokenPrefix) && len(word) >= minTokenLen
}

// trust returns how the servers are verified. Either option overrides both variables.
func (r *remoteOptions) trust() (trust control.Trust, err error) {
	pins := r.pins
	files := r.caFiles
	if pins == nil && files == nil {
		pins = valuesOrEnv(nil, pinEnvVar)
		files = valuesOrEnv(nil, caFileEnvVar)
	}
	for _, text := range splitList(pins) {
		pin, err := control.ParsePin(text)
		if err != nil {
			return trust, err
		}
		trust.Pins = append(trust.Pins, pin)
	}
	if pins != nil && trust.Pins == nil {
		return trust, errors.New("the pin is empty")
	}
	if files == nil {
		return trust, nil
	}
	name := files[len(files)-1]
	text, err := readCredentialFile(name)
	if err != nil {
		return trust, fmt.Errorf("cannot read the CA file %.200q: %w", name, err)
	}
	trust.CAs, err = control.ParseCAs(text)
	if err != nil {
		return trust, fmt.Errorf("invalid CA file %q: %w", name, err)
	}
	return trust, nil
}

// readCredentialFile is readCertificateFile with an error that does not repeat the name.
func readCredentialFile(name string) ([]byte, error) {
	text, err := readCertificateFile(name)
	if err != nil {
		return nil, errno.Of(err)
	}
	return text, nil
}

// warnOfFailover makes a remote client report the servers that it skips, unless stderr is for a program.
func (e *commandInvocation) warnOfFailover(stderr io.Writer) {
	if !e.opts.printsJSON() {
		e.client.Remote.OnFailover = func(text string) { fmt.Fprintf(stderr, "weir: [warn] %s\n", escapeUnprintable(text)) }
	}
}

// misplacedRemoteOptionError returns an error if word is an option such as --server, on a command line without a command.
func misplacedRemoteOptionError(word string) error {
	name, _, _ := strings.Cut(word, "=")
	if !slices.Contains(remoteOptionNames(), name) {
		return nil
	}
	return fmt.Errorf(`the option %s must follow a command, as in "weir status %s ..."; -s, -t and starting weir work only on a node`, name, name)
}
