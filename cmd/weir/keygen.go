package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/node/transport"
)

const keygenUsage = "usage: weir keygen [sticky] FILE"

// runKeygen implements `weir keygen [KIND] FILE`.
func runKeygen(args []string, _, stderr io.Writer) int {
	err := generateKeyFile(args)
	if err != nil {
		fmt.Fprintf(stderr, "weir: %v\n", err)
	}
	return exitCode(err)
}

// generateKeyFile generates a cluster secret, or a key of the given kind, and writes it to a new file that only its owner can
// read.
func generateKeyFile(args []string) error {
	if i := slices.IndexFunc(args, func(a string) bool { return strings.HasPrefix(a, "-") }); i >= 0 {
		return fmt.Errorf("invalid option: %q; %s", args[i], keygenUsage) // a file name that starts with a dash must be written as ./-name
	}
	switch {
	case len(args) == 1 && args[0] == "sticky":
		return errors.New("usage: weir keygen sticky FILE")
	case len(args) == 1:
		return createSecretFile(args[0], transport.NewSecret().Format())
	case len(args) == 2 && args[0] == "sticky":
		var secret [sticky.KeySize]byte
		_, _ = rand.Read(secret[:]) // rand.Read never returns an error; it crashes instead
		return createSecretFile(args[1], sticky.FormatKey(&secret))
	case len(args) == 2:
		return fmt.Errorf("unknown key type %q; use \"weir keygen FILE\" for a cluster secret or \"weir keygen sticky FILE\" for sticky cookies", args[0])
	}
	return errors.New(keygenUsage)
}

// createSecretFile creates a file. It fails if the file exists, so that a key in use is never overwritten.
func createSecretFile(file string, text []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("open() %q failed (%w)", file, errno.Of(err))
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(file)))
}
