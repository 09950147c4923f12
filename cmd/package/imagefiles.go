package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// imageFiles returns the image's files as a tar archive, at the same paths as in nginx's image.
func (r *release) imageFiles(binary, arch string) ([]byte, error) {
	entrypoint := filepath.Join(r.stage, "entrypoint-"+arch)
	if err := build(entrypoint, arch, "./cmd/entrypoint"); err != nil {
		return nil, err
	}
	caBundle, err := findCABundle()
	if err != nil {
		return nil, err
	}
	var a archive
	a.copy("docker-entrypoint.sh", entrypoint, 0o755)
	a.copy("usr/sbin/weir", binary, 0o755)
	a.symlink("usr/sbin/nginx", "weir")
	a.copy("etc/nginx/conf.d/default.conf", "cmd/entrypoint/default.conf", 0o644)
	a.copy("etc/nginx/mime.types", "cmd/package/linux/mime.types", 0o644)
	a.copy("etc/ssl/certs/ca-certificates.crt", caBundle, 0o644)
	a.copy("usr/share/nginx/html/index.html", "cmd/package/linux/index.html", 0o644)
	a.copy("usr/share/doc/weir/copyright", filepath.Join(r.stage, "copyright"), 0o644)
	a.symlink("var/log/nginx/access.log", "/dev/stdout")
	a.symlink("var/log/nginx/error.log", "/dev/stderr")
	a.symlink("var/log/weir", "nginx")
	a.dir("var/cache/nginx", 0o755)
	a.symlink("var/lib/weir", "/var/cache/nginx") // users of a read-only root file system mount that directory writable
	a.dir("docker-entrypoint.d", 0o755)
	a.dir("run", 0o755)
	a.symlink("var/run", "/run")
	a.dir("tmp", 0o1777)

	const rest = "cmd/package/image/root"
	err = filepath.WalkDir(rest, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			a.copy(strings.TrimPrefix(path, rest+"/"), path, 0o644)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return a.build(r.commitTime)
}

// findCABundle returns the path of this machine's CA bundle.
func findCABundle() (string, error) {
	paths := []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"}
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("the image needs certificate authorities, and there are none in %s: install the package ca-certificates", strings.Join(paths, ", "))
}
