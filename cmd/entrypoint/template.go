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
)

// fillTemplates makes configuration files of the templates in /etc/nginx/templates. Variables of the environment rule it,
// by the names that nginx's image gives them.
func fillTemplates() error {
	dir := setting("TEMPLATE_DIR", "/etc/nginx/templates")
	values, err := variables(os.Environ(), setting("FILTER", ""))
	if err != nil {
		return err
	}
	if _, err := fill(dir, setting("TEMPLATE_SUFFIX", ".template"), setting("OUTPUT_DIR", "/etc/nginx/conf.d"), values); err != nil {
		return err
	}
	streams := setting("STREAM_OUTPUT_DIR", "/etc/nginx/stream-conf.d")
	if n, err := fill(dir, setting("STREAM_TEMPLATE_SUFFIX", ".stream-template"), streams, values); n == 0 || err != nil {
		return err
	}
	return addStream(cmp.Or(os.Getenv("WEIR_CONF"), "/etc/nginx/nginx.conf"), streams)
}

func setting(name, usual string) string { return cmp.Or(os.Getenv("NGINX_ENVSUBST_"+name), usual) }

// variables returns what templates may name: the environment, as far as a filter matches the names.
func variables(environment []string, filter string) (map[string]string, error) {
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
	if servers := nameServers("/etc/resolv.conf"); os.Getenv("NGINX_ENTRYPOINT_LOCAL_RESOLVERS") != "" && servers != "" {
		values["NGINX_LOCAL_RESOLVERS"] = servers
	}
	return values, nil
}

// nameServers returns those of a resolv.conf as the directive resolver takes them.
func nameServers(file string) string {
	text, _ := os.ReadFile(file) // without the file there are none
	var servers []string
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "nameserver" {
			if strings.Contains(words[1], ":") {
				words[1] = "[" + words[1] + "]"
			}
			servers = append(servers, words[1])
		}
	}
	return strings.Join(servers, " ")
}

// fill writes each file below dir whose name has the suffix, filled, to the same place below out, without the suffix. It
// returns how many there are.
func fill(dir, suffix, out string, values map[string]string) (n int, err error) {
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
		if err = os.MkdirAll(filepath.Dir(to), 0o755); err == nil {
			err = os.WriteFile(to, []byte(substitute(string(text), values)), 0o644)
		}
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
			fmt.Fprintf(os.Stderr, "entrypoint: %s is not filled: %s\n", path, err)
			return nil
		}
		if err == nil {
			say("%s is made of %s", to, path)
		}
		return err
	})
	return n, err
}

// walkFiles calls visit for each file below dir, if dir exists. It follows symbolic links, of which a Kubernetes volume consists, and
// skips such a volume's internal directories, whose names start with "..".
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
		return nil // a loop of links
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if err == nil && !strings.HasPrefix(entry.Name(), "..") {
			err = walkFiles(filepath.Join(dir, entry.Name()), visit, append(parents, info)...)
		}
	}
	return err
}

// substitute replaces $NAME and ${NAME} by the value of that name. Names without one, as those of nginx's variables, stay.
func substitute(text string, values map[string]string) string {
	return regexp.MustCompile(`\$(\w+|\{\w+\})`).ReplaceAllStringFunc(text, func(word string) string {
		if value, known := values[strings.Trim(word, "${}")]; known {
			return value
		}
		return word
	})
}

// addStream has a main file include the filled templates of stream, unless it has a stream block of its own.
func addStream(file, dir string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if regexp.MustCompile(`stream\s*\{`).Match(text) {
		say("%s has a stream block, which may include %s/*.conf", file, dir)
		return nil
	}
	more := fmt.Sprintf("\nstream {\n    include %s/*.conf;\n}\n", dir)
	if err := os.WriteFile(file, append(text, more...), 0o644); err != nil {
		fmt.Fprintf(os.Stderr, "entrypoint: the templates of stream are not included: %s\n", err)
	}
	return nil
}
