package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// The names in a distribution, besides the artifacts and their checksums.
const (
	aptDir        = "apt"
	yumDir        = "yum"
	publicKeyFile = "weir.asc"
)

// distribution is what a release publishes. A web server can serve its directory as it is.
type distribution struct {
	dir    string
	archs  []string
	signer signer
}

// rpmArch returns RPM's name of a Go architecture, or "" if weir is not released for it.
func rpmArch(arch string) string {
	return map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[arch]
}

// checkPrerequisites checks the architectures, the external programs, the directory and the key.
func (d *distribution) checkPrerequisites() error {
	for _, arch := range d.archs {
		if rpmArch(arch) == "" {
			return fmt.Errorf("unsupported architecture %q; use amd64 or arm64", arch)
		}
	}
	if err := d.checkPrograms(); err != nil {
		return err
	}
	if err := checkReplaceable(d.dir); err != nil {
		return err
	}
	if !d.signer.enabled() {
		return nil
	}
	return d.signer.selectKey()
}

// checkPrograms returns an error that names all missing programs and their Debian packages.
func (d *distribution) checkPrograms() error {
	type requirement struct{ program, debianPackage string }
	required := []requirement{{"apt-ftparchive", "apt-utils"}, {"createrepo_c", "createrepo-c"}}
	if d.signer.enabled() {
		required = append(required, requirement{"gpg", "gnupg"}, requirement{"rpmsign", "rpm"})
	}
	var programs, packages []string
	for _, r := range required {
		if _, err := exec.LookPath(r.program); err != nil {
			programs = append(programs, r.program)
			packages = append(packages, r.debianPackage)
		}
	}
	if len(programs) == 0 {
		return nil
	}
	return fmt.Errorf("not installed: %s; on Debian or Ubuntu, run: sudo apt install %s", strings.Join(programs, ", "), strings.Join(packages, " "))
}

// checkReplaceable returns an error unless dir is missing, is empty, or holds nothing but an earlier distribution.
func checkReplaceable(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	generated := []string{aptDir, yumDir, publicKeyFile, checksumsFile, checksumsFile + signatureSuffix}
	hasChecksums := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == checksumsFile })
	for _, entry := range entries {
		known := slices.Contains(generated, entry.Name()) || artifactNamePattern.MatchString(entry.Name())
		if !known || !hasChecksums {
			return fmt.Errorf("%s would be replaced, but %q in it is not part of an earlier release; move it away", dir, entry.Name())
		}
	}
	return nil
}

// assemble replaces the directory with a distribution of r's artifacts. If a step fails, the previous one remains.
func (d *distribution) assemble(r *releaseBuilder) (err error) {
	target, err := filepath.Abs(d.dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(target), filepath.Base(target)+".new")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := d.write(dir, r); err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(dir, 0o755), checkReplaceable(target)); err != nil {
		return err
	}
	if err := os.RemoveAll(target); err != nil {
		return err
	}
	if err := os.Rename(dir, target); err != nil {
		return err
	}
	signed := "unsigned; set SIGNING_KEY to sign it"
	if d.signer.enabled() {
		signed = "signed with " + d.signer.key
	}
	r.printProgress("weir %s is in %s, %s", r.version, d.dir, signed)
	return nil
}

// write writes the distribution to the empty directory dir.
func (d *distribution) write(dir string, r *releaseBuilder) error {
	r.printProgress("collecting the artifacts of weir %s", r.version)
	var debs, rpms []string
	for _, arch := range d.archs {
		base := "weir_" + r.version + "_" + arch
		deb := base + ".deb"
		rpm := "weir-" + r.version + "-1." + rpmArch(arch) + ".rpm"
		for _, name := range []string{deb, rpm, archiveName(r.version, arch) + ".tar.gz", base + ".image.tar", base + ".cdx.json"} {
			if err := copyFile(filepath.Join(r.outDir, name), filepath.Join(dir, name), 0o644); err != nil {
				return err
			}
		}
		debs = append(debs, filepath.Join(dir, deb))
		rpms = append(rpms, filepath.Join(dir, rpm))
	}
	if d.signer.enabled() {
		// This changes the packages, so it precedes all checksums. apt verifies only the repository, not signatures in a .deb.
		r.printProgress("signing the RPM packages")
		if err := d.signer.signRPMs(rpms); err != nil {
			return err
		}
	}
	r.printProgress("writing the apt repository")
	if err := writeAptRepository(filepath.Join(dir, aptDir), debs, d.archs); err != nil {
		return err
	}
	r.printProgress("writing the yum repository")
	if err := writeYumRepository(filepath.Join(dir, yumDir), rpms); err != nil {
		return err
	}
	r.printProgress("writing %s", checksumsFile)
	if err := writeChecksums(dir); err != nil {
		return err
	}
	if !d.signer.enabled() {
		return nil
	}
	r.printProgress("signing the repositories and %s", checksumsFile)
	return d.signMetadata(dir)
}

// signMetadata signs the files that hold the checksums of all others, and exports the public key.
func (d *distribution) signMetadata(dir string) error {
	release := filepath.Join(dir, aptDir, aptSuiteDir, "Release")
	repomd := filepath.Join(dir, yumDir, "repodata", "repomd.xml")
	checksums := filepath.Join(dir, checksumsFile)
	return errors.Join(
		d.signer.clearSign(release, filepath.Join(filepath.Dir(release), "InRelease")),
		d.signer.detachSign(release, release+".gpg"),
		d.signer.detachSign(repomd, repomd+signatureSuffix),
		d.signer.detachSign(checksums, checksums+signatureSuffix),
		d.signer.exportPublicKey(filepath.Join(dir, publicKeyFile)),
	)
}
