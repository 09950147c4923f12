package main

import (
	"os"
	"path/filepath"
)

// archiveName returns the name of an archive without its extension, which is also its top directory.
func archiveName(version, arch string) string { return "weir_" + version + "_linux_" + arch }

// writeArchive writes a .tar.gz with the binary and the files that the packages install, for systems without dpkg or RPM.
func (r *releaseBuilder) writeArchive(binary, arch string) error {
	files := map[string]string{
		"LICENSE":               "LICENSE",
		"copyright":             filepath.Join(r.stagingDir, "copyright"),
		"weir.service":          "cmd/package/linux/weir.service",
		"weir.logrotate":        "cmd/package/linux/weir.logrotate",
		"conf/weir.conf":        "cmd/package/linux/weir.conf",
		"conf/mime.types":       "config/includes/mime.types",
		"html/index.html":       "cmd/package/linux/index.html",
		"man/weir.8.gz":         filepath.Join(r.stagingDir, "weir.8.gz"),
		"man/weir.conf.5.gz":    filepath.Join(r.stagingDir, "weir.conf.5.gz"),
		"completions/weir.bash": filepath.Join(r.stagingDir, "bash"),
		"completions/weir.fish": filepath.Join(r.stagingDir, "fish"),
		"completions/_weir":     filepath.Join(r.stagingDir, "zsh"),
	}
	params, err := filepath.Glob("config/includes/params/*")
	if err != nil {
		return err
	}
	for _, path := range params {
		files["conf/"+filepath.Base(path)] = path
	}
	for _, path := range manualFiles() {
		files[path] = path
	}
	top := archiveName(r.version, arch)
	var a tarBuilder
	a.addLocalFile(top+"/weir", binary, 0o755)
	for name, from := range files {
		a.addLocalFile(top+"/"+name, from, 0o644)
	}
	archive, err := a.build(r.commitTime)
	if err != nil {
		return err
	}
	compressed, err := gzipBytes(archive)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.outDir, top+".tar.gz"), compressed, 0o644)
}
