package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// buildImageLayer returns the image's files as a tar archive, at the same paths as in nginx's image.
func (r *releaseBuilder) buildImageLayer(binary, arch string) ([]byte, error) {
	entrypoint := filepath.Join(r.stagingDir, "entrypoint-"+arch)
	if err := compileBinary(entrypoint, arch, "./cmd/entrypoint"); err != nil {
		return nil, err
	}
	caBundle, err := findCABundle()
	if err != nil {
		return nil, err
	}
	var a tarBuilder
	a.addLocalFile("docker-entrypoint.sh", entrypoint, 0o755)
	a.addLocalFile("usr/sbin/weir", binary, 0o755)
	a.addSymlink("usr/sbin/nginx", "weir")
	a.addLocalFile("etc/nginx/conf.d/default.conf", "cmd/entrypoint/default.conf", 0o644)
	a.addLocalFile("etc/nginx/mime.types", "config/includes/mime.types", 0o644)
	for _, name := range []string{"fastcgi.conf", "fastcgi_params", "proxy_params", "scgi_params", "uwsgi_params"} {
		a.addLocalFile("etc/nginx/"+name, "config/includes/params/"+name, 0o644)
	}
	a.addLocalFile("etc/ssl/certs/ca-certificates.crt", caBundle, 0o644)
	a.addLocalFile("usr/share/nginx/html/index.html", "cmd/package/linux/index.html", 0o644)
	a.addLocalFile("usr/share/doc/weir/copyright", filepath.Join(r.stagingDir, "copyright"), 0o644)
	a.addSymlink("var/log/nginx/access.log", "/dev/stdout")
	a.addSymlink("var/log/nginx/error.log", "/dev/stderr")
	a.addSymlink("var/log/weir", "nginx")
	a.addDir("var/cache/nginx", 0o755)
	// With a read-only root file system, users already mount a writable volume at /var/cache/nginx, so store weir's data there.
	a.addSymlink("var/lib/weir", "/var/cache/nginx")
	a.addDir("docker-entrypoint.d", 0o755)
	a.addDir("run", 0o755)
	a.addSymlink("var/run", "/run")
	a.addDir("tmp", 0o1777)

	const staticFilesDir = "cmd/package/image/root"
	err = filepath.WalkDir(staticFilesDir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			a.addLocalFile(strings.TrimPrefix(path, staticFilesDir+"/"), path, 0o644)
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
	return "", fmt.Errorf("no CA bundle for the image in %s; install the ca-certificates package", strings.Join(paths, ", "))
}
