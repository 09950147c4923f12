// Command entrypoint starts weir in its container image the way the shell scripts of the official nginx image start
// nginx. It expands templates from environment variables and then execs its arguments.
package main

import (
	_ "embed" // for the image's default server
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// defaultServer is the file conf.d/default.conf of the image.
//
//go:embed default.conf
var defaultServer string

func main() {
	if len(os.Args) < 2 {
		fail("no program is named; the image's own is: nginx -g 'daemon off;'")
	}
	if slices.Contains([]string{"nginx", "nginx-debug", "weir"}, os.Args[1]) {
		warnAboutScripts("/docker-entrypoint.d")
		listenOnIPv6("/etc/nginx/conf.d/default.conf")
		if err := expandTemplates(); err != nil {
			fail(err.Error())
		}
	}
	program, err := exec.LookPath(os.Args[1])
	if err == nil {
		err = syscall.Exec(program, os.Args[1:], os.Environ())
	}
	fail(err.Error())
}

func fail(text string) {
	fmt.Fprintln(os.Stderr, "entrypoint:", text)
	os.Exit(1)
}

// logf prints a progress message unless NGINX_ENTRYPOINT_QUIET_LOGS is set.
func logf(format string, args ...any) {
	if os.Getenv("NGINX_ENTRYPOINT_QUIET_LOGS") == "" {
		fmt.Printf("entrypoint: "+format+"\n", args...)
	}
}

// warnAboutScripts warns about each script that the nginx image would run and this one cannot.
func warnAboutScripts(dir string) {
	_ = walkFiles(dir, func(path string) error { // an error only loses a warning
		if strings.HasSuffix(path, ".sh") || strings.HasSuffix(path, ".envsh") {
			fmt.Fprintf(os.Stderr, "entrypoint: %s does not run: this image has no shell. Do its work while you build your image, or in an init container\n", path)
		}
		return nil
	})
}

// listenOnIPv6 adds an IPv6 listener to the default server if the machine has IPv6 and the file is unmodified.
func listenOnIPv6(path string) {
	text, err := os.ReadFile(path)
	if _, missing := os.Stat("/proc/net/if_inet6"); missing != nil || err != nil || string(text) != defaultServer {
		return
	}
	const listen = "listen 80;"
	both := strings.Replace(defaultServer, listen, listen+"\n    listen [::]:80;", 1)
	if err := os.WriteFile(path, []byte(both), 0o644); err != nil {
		logf("no IPv6: %s", err)
	}
}
