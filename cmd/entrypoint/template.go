package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/cmd/internal/resolvconf"
)

// expandTemplates generates configuration files from the templates in /etc/nginx/templates. It honors the same
// environment variables as the nginx image.
func expandTemplates() error {
	dir := envsubstOption("TEMPLATE_DIR", "/etc/nginx/templates")
	values, err := templateVars(os.Environ(), envsubstOption("FILTER", ""))
	if err != nil {
		return err
	}
	if _, err := expandTemplateDir(dir, envsubstOption("TEMPLATE_SUFFIX", ".template"), envsubstOption("OUTPUT_DIR", "/etc/nginx/conf.d"), values); err != nil {
		return err
	}
	streams := envsubstOption("STREAM_OUTPUT_DIR", "/etc/nginx/stream-conf.d")
	if n, err := expandTemplateDir(dir, envsubstOption("STREAM_TEMPLATE_SUFFIX", ".stream-template"), streams, values); n == 0 || err != nil {
		return err
	}
	return addStreamBlock(cmp.Or(os.Getenv("WEIR_CONF"), "/etc/nginx/nginx.conf"), streams)
}

func envsubstOption(name, fallback string) string {
	return cmp.Or(os.Getenv("NGINX_ENVSUBST_"+name), fallback)
}

// templateVars returns the environment variables whose names match filter.
func templateVars(environment []string, filter string) (map[string]string, error) {
	matches, err := regexp.CompilePOSIX(filter)
	if err != nil {
		return nil, fmt.Errorf("NGINX_ENVSUBST_FILTER: %w", err)
	}
	values := map[string]string{}
	for _, pair := range environment {
		if name, value, _ := strings.Cut(pair, "="); matches.MatchString(name) {
			values[name] = value
		}
	}
	if servers := strings.Join(resolvconf.NameServers(resolvconf.SystemFile), " "); os.Getenv("NGINX_ENTRYPOINT_LOCAL_RESOLVERS") != "" && servers != "" {
		values["NGINX_LOCAL_RESOLVERS"] = servers
	}
	return values, nil
}

// expandTemplateDir expands each file under dir that has the suffix and writes it to the same path under out, without the
// suffix. It returns the number of templates.
func expandTemplateDir(dir, suffix, out string, values map[string]string) (n int, err error) {
	err = walkFiles(dir, func(path string) error {
		if !strings.HasSuffix(path, suffix) {
			return nil
		}
		n++
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		to := filepath.Join(out, strings.TrimSuffix(strings.TrimPrefix(path, filepath.Clean(dir)), suffix))
		err = os.MkdirAll(filepath.Dir(to), 0o755)
		if err == nil {
			err = os.WriteFile(to, []byte(substituteVars(string(text), values)), 0o644)
		}
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
			fmt.Fprintf(os.Stderr, "entrypoint: cannot render template %s: %s\n", path, err)
			return nil
		}
		if err == nil {
			logf("rendered %s from %s", to, path)
		}
		return err
	})
	return n, err
}

// walkFiles calls visit for each file under dir, if dir exists. It follows symlinks, which Kubernetes volumes consist
// of, and skips their internal directories, whose names start with "..".
func walkFiles(dir string, visit func(path string) error, parents ...fs.FileInfo) error {
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return visit(dir)
	case slices.ContainsFunc(parents, func(parent fs.FileInfo) bool { return os.SameFile(parent, info) }):
		return nil // symlink loop
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if err == nil && !strings.HasPrefix(entry.Name(), "..") {
			err = walkFiles(filepath.Join(dir, entry.Name()), visit, append(parents, info)...)
		}
	}
	return err
}

// substituteVars replaces $NAME and ${NAME} with their values. Unknown names, such as nginx variables, are left unchanged.
func substituteVars(text string, values map[string]string) string {
	return regexp.MustCompile(`\$(\w+|\{\w+\})`).ReplaceAllStringFunc(text, func(word string) string {
		if value, known := values[strings.Trim(word, "${}")]; known {
			return value
		}
		return word
	})
}

// addStreamBlock makes the main configuration include the expanded stream templates, unless it already has a stream
// block.
func addStreamBlock(file, dir string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if regexp.MustCompile(`stream\s*\{`).Match(text) {
		logf("%s already has a stream block; make sure that it includes %s/*.conf", file, dir)
		return nil
	}
	more := fmt.Sprintf("\nstream {\n    include %s/*.conf;\n}\n", dir)
	if err := os.WriteFile(file, append(text, more...), 0o644); err != nil {
		fmt.Fprintf(os.Stderr, "entrypoint: cannot include the stream templates: %s\n", err)
	}
	return nil
}
