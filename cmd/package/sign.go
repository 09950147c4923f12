package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// signatureSuffix is the extension of an armored, detached signature.
const signatureSuffix = ".asc"

// digestAlgorithm overrides gpg's preferences, because apt and RPM reject weak digests.
const digestAlgorithm = "sha256"

// signer signs files with gpg. The secret key and its passphrase stay with gpg's agent.
type signer struct {
	key string // anything that gpg accepts as a key's name; empty if nothing is signed
}

func (s *signer) enabled() bool { return s.key != "" }

// selectKey replaces the key's name with its fingerprint and makes a test signature, for which gpg may ask for the passphrase.
func (s *signer) selectKey() error {
	if strings.Contains(s.key, "PRIVATE KEY") { // the errors below would print it
		return errors.New("SIGNING_KEY holds a secret key; import it with gpg --import, and set SIGNING_KEY to its fingerprint")
	}
	listing, err := captureOutput(exec.Command("gpg", "--batch", "--with-colons", "--list-secret-keys", "--", s.key))
	if err != nil {
		return fmt.Errorf("gpg has no secret key %q; SIGNING_KEY takes a fingerprint or an email address, and gpg --import reads a key file: %w",
			s.key, err)
	}
	fingerprints := primaryFingerprints(string(listing))
	if len(fingerprints) != 1 {
		return fmt.Errorf("%q matches several secret keys; set SIGNING_KEY to one of %s", s.key, strings.Join(fingerprints, ", "))
	}
	s.key = fingerprints[0]
	if err := s.detachSign(os.DevNull, "-"); err != nil {
		return fmt.Errorf("cannot sign with key %s; if it has a passphrase, run export GPG_TTY=$(tty) first: %w", s.key, err)
	}
	return nil
}

// primaryFingerprints returns the fingerprints of the primary keys in the output of gpg --with-colons --list-secret-keys.
func primaryFingerprints(listing string) []string {
	const fingerprintField = 9
	var fingerprints []string
	previous := ""
	for line := range strings.Lines(listing) {
		fields := strings.Split(line, ":")
		if previous == "sec" && fields[0] == "fpr" && len(fields) > fingerprintField {
			fingerprints = append(fingerprints, fields[fingerprintField])
		}
		previous = fields[0]
	}
	return fingerprints
}

// detachSign writes a signature of file to output.
func (s *signer) detachSign(file, output string) error { return s.sign("--detach-sign", file, output) }

// clearSign writes file with an inline signature to output.
func (s *signer) clearSign(file, output string) error { return s.sign("--clearsign", file, output) }

func (s *signer) sign(mode, file, output string) error {
	args := []string{"--batch", "--local-user", s.key, "--digest-algo", digestAlgorithm, "--armor", "--output", output, mode, file}
	return runCommand(exec.Command("gpg", args...))
}

// signRPMs adds a signature to each package, in place.
func (s *signer) signRPMs(files []string) error {
	gpg, err := exec.LookPath("gpg") // Debian's rpmsign defaults to gpg2, which the gnupg package does not install
	if err != nil {
		return err
	}
	macros := []string{"--define", "__gpg " + gpg, "--define", "_gpg_name " + s.key, "--define", "_gpg_digest_algo " + digestAlgorithm}
	return runCommand(exec.Command("rpmsign", slices.Concat(macros, []string{"--addsign"}, files)...))
}

// exportPublicKey writes the armored public key to output.
func (s *signer) exportPublicKey(output string) error {
	return runCommand(exec.Command("gpg", "--batch", "--armor", "--export-options", "export-minimal", "--output", output, "--export", s.key))
}
