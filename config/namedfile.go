package config

import (
	"reflect"
	"strings"
	"unsafe"
)

// FileUse says what weir does with a file, and thereby who may access it.
type FileUse uint8

// The uses of a file. The privileged process opens only the first three for the serving process.
const (
	FileInput         FileUse = iota + 1 // read when the configuration is loaded, and possibly again later
	FileOptionalInput                    // like FileInput, and the configuration still compiles if the setting is cleared
	FileLog                              // appended to
	FileRequestInput                     // read while serving requests
	FileOutput                           // created and maintained by weir
	FileNodeSecret                       // a secret of the node, which a shared configuration may neither read nor write
	FileProgram                          // run as a hook, so a shared configuration may not write it
)

// NamedFile is a file that a directive or a default names.
type NamedFile struct {
	Path string // absolute; that of a FileLog or FileRequestInput may contain variables
	Pos  Pos    // zero for a default log
	Use  FileUse
}

// NamedFiles returns the files that the configuration uses, in an order that depends only on its text. A file is listed once for each
// directive that names it. Directives without effect are left out, such as an ssl_certificate_key that every server overrides. So are
// directories, Unix sockets and includes; see Config.Files for the latter.
//
// Each call walks the whole model.
func (c *Config) NamedFiles() (list []NamedFile) {
	isUsed := make([]bool, len(c.recordedFiles))
	c.visitFileSettings(func(index int, _ reflect.Value) { isUsed[index] = true })
	for i, f := range c.recordedFiles {
		if isUsed[i] {
			list = append(list, f)
		}
	}
	return list
}

// ClearOptionalFiles clears each setting that names a FileOptionalInput for which isMissing returns true. It is for checking a
// configuration on a machine that lacks the files; c must not be in use.
func (c *Config) ClearOptionalFiles(isMissing func(NamedFile) bool) {
	c.visitFileSettings(func(index int, setting reflect.Value) {
		if f := c.recordedFiles[index]; f.Use == FileOptionalInput && isMissing(f) {
			setting.SetString("")
		}
	})
}

// fileFromConfDir resolves and records the name of a file that weir reads or runs. The model must store the result unchanged.
func (b *builder) fileFromConfDir(at Pos, name string, use FileUse) string {
	return b.recordFile(at, b.pathFromConfDir(name), use)
}

// writableFileFromPrefix is like fileFromConfDir for a file that weir writes.
func (b *builder) writableFileFromPrefix(at Pos, name string, use FileUse) string {
	return b.recordFile(at, b.writablePathFromPrefix(name), use)
}

// logFile is like writableFileFromPrefix for a log, which may also be a standard stream.
func (b *builder) logFile(at Pos, name string) string {
	if isLogDevice(name) {
		return b.recordFile(at, name, FileLog)
	}
	return b.writableFileFromPrefix(at, name, FileLog)
}

// recordFile records a resolved name, and returns a copy of it for the model. The file counts as used while the model holds that very
// copy. Inheriting, overriding and dropping a setting therefore need no bookkeeping, and an equal string elsewhere grants no access.
func (b *builder) recordFile(at Pos, path string, use FileUse) string {
	path = strings.Clone(path)
	b.cfg.recordedFiles = append(b.cfg.recordedFiles, NamedFile{Path: path, Pos: at, Use: use})
	return path
}

// recordedPaths returns the paths with a use, including those of directives without effect.
func (c *Config) recordedPaths(use FileUse) (paths []string) {
	for _, f := range c.recordedFiles {
		if f.Use == use {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

// visitFileSettings calls visit for each string in the model that recordFile has returned, with its index in c.recordedFiles.
func (c *Config) visitFileSettings(visit func(index int, setting reflect.Value)) {
	indexByAddress := make(map[*byte]int, len(c.recordedFiles))
	for i, f := range c.recordedFiles {
		indexByAddress[unsafe.StringData(f.Path)] = i
	}
	visitPaths(c, func(path reflect.Value) {
		i, found := indexByAddress[unsafe.StringData(path.String())]
		if found && path.String() == c.recordedFiles[i].Path { // its directory may have the same address
			visit(i, path)
		}
	})
}
