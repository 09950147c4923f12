package cli

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/node/transport"
)

const keygenUsage = "usage: weir keygen [sticky] FILE"

// runKeygen implements `weir keygen [KIND] FILE`.
func (p *Program) runKeygen(args []string) int {
	var ifNotExists bool
	var operands []string
	for _, arg := range args {
		if name, _, _ := strings.Cut(arg, "="); name != ifNotExistsOption {
			operands = append(operands, arg)
		} else if err := setSwitch(&ifNotExists, arg); err != nil {
			fmt.Fprintf(p.Stderr, "weir: %v\n", err)
			return exitUsage
		}
	}
	kind, err := parseKeygenArgs(operands)
	if err == nil && ifNotExists {
		err = kind.createIfMissing(operands[len(operands)-1], p.Stdout)
	} else if err == nil {
		err = createSecretFile(operands[len(operands)-1], kind.generate())
	}
	if err != nil {
		fmt.Fprintf(p.Stderr, "weir: %v\n", err)
	}
	return exitCode(err)
}

// keyKind is what a key file is for.
type keyKind string

const (
	clusterSecretKind keyKind = "cluster secret"
	stickyKeyKind     keyKind = "sticky key"
)

func parseKeygenArgs(args []string) (keyKind, error) {
	if i := slices.IndexFunc(args, func(a string) bool { return strings.HasPrefix(a, "-") }); i >= 0 {
		return "", fmt.Errorf("invalid option: %q; %s", args[i], keygenUsage) // a file name that starts with a dash must be written as ./-name
	}
	switch {
	case len(args) == 1 && args[0] == "sticky":
		return "", errors.New("usage: weir keygen sticky FILE")
	case len(args) == 1:
		return clusterSecretKind, nil
	case len(args) == 2 && args[0] == "sticky":
		return stickyKeyKind, nil
	case len(args) == 2:
		return "", fmt.Errorf("unknown key type %q; use \"weir keygen FILE\" for a cluster secret or \"weir keygen sticky FILE\" for sticky cookies", args[0])
	}
	return "", errors.New(keygenUsage)
}

// generate returns the text of a new key file.
func (k keyKind) generate() []byte {
	if k == clusterSecretKind {
		return transport.NewSecret().Format()
	}
	var secret [sticky.KeySize]byte
	_, _ = rand.Read(secret[:]) // rand.Read never returns an error; it crashes instead
	return sticky.FormatKey(&secret)
}

// createIfMissing creates a key file unless it exists with a key of this kind, and prints which was the case.
func (k keyKind) createIfMissing(file string, stdout io.Writer) error {
	result := fmt.Sprintf("created the %s %s", k, file)
	err := createSecretFile(file, k.generate())
	if errors.Is(err, fs.ErrExist) {
		result = fmt.Sprintf(noChanges+"%s already holds a %s", file, k)
		err = k.checkFile(file)
	}
	if err == nil {
		fmt.Fprintln(stdout, escapeUnprintable(result))
	}
	return err
}

// checkFile returns an error unless a file holds a key of this kind. The kinds differ only in the comment that generate writes.
func (k keyKind) checkFile(file string) error {
	text, err := readCredentialFile(file)
	if err != nil {
		return fmt.Errorf("open() %q failed (%w)", file, err)
	}
	if len(text) != sticky.KeySize { // a sticky key may be raw bytes
		text = config.NormalizeFileText(text)
	}
	other := stickyKeyKind
	if k == clusterSecretKind {
		_, err = transport.ParseSecret(text)
	} else {
		other = clusterSecretKind
		_, err = sticky.ParseKey(text)
	}
	if comment, _, _ := bytes.Cut(other.generate(), []byte("\n")); err == nil && bytes.HasPrefix(text, comment) {
		err = fmt.Errorf("it is a %s", other)
	}
	if err != nil {
		return fmt.Errorf("%q exists, but does not hold a %s: %w", file, k, err)
	}
	return nil
}

// createSecretFile creates a file that only its owner can read. It fails if the file exists, so that a key in use is never overwritten.
func createSecretFile(file string, text []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("open() %q failed (%w)", file, errno.Of(err))
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(host.Host{}, filepath.Dir(file)))
}
