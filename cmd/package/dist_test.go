package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingProgramsAreNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for key, want := range map[string]string{
		"":                     "sudo apt install apt-utils createrepo-c",
		"packages@example.com": "sudo apt install apt-utils createrepo-c gnupg rpm",
	} {
		d := distribution{dir: t.TempDir(), archs: []string{"amd64"}, signer: signer{key: key}}
		if err := d.checkPrerequisites(); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("key %q: got %v, want %s", key, err, want)
		}
	}
}

func TestUnsupportedArchitectureIsRefused(t *testing.T) {
	t.Parallel()
	d := distribution{dir: t.TempDir(), archs: []string{"amd64", "x86_64"}}
	if err := d.checkPrerequisites(); err == nil || !strings.Contains(err.Error(), `"x86_64"; use amd64 or arm64`) {
		t.Errorf("got %v", err)
	}
}

func TestOnlyAnEarlierDistributionIsReplaced(t *testing.T) {
	t.Parallel()
	for files, replaceable := range map[string]bool{
		"": true,
		"SHA256SUMS SHA256SUMS.asc weir.asc apt yum weir_0.1.0_amd64.deb": true,
		"SHA256SUMS apt yum index.html":                                   false,
		"apt":                                                             false,
	} {
		dir := t.TempDir()
		for name := range strings.FieldsSeq(files) {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := checkReplaceable(dir); (err == nil) != replaceable {
			t.Errorf("%q: got %v, want replaceable = %v", files, err, replaceable)
		}
	}
}

func TestSecretKeyIsNotPrinted(t *testing.T) {
	t.Parallel()
	s := signer{key: "-----BEGIN PGP PRIVATE KEY BLOCK-----\n\nlQOYBGd\n"}
	if err := s.selectKey(); err == nil || strings.Contains(err.Error(), "lQOYBGd") {
		t.Errorf("got %v", err)
	}
}
