// Command entrypoint starts weir in its container image, as the shell scripts of nginx's official image start nginx: it
// fills templates from the environment, and then becomes the program that its arguments name.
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
		tellScripts("/docker-entrypoint.d")
		listenOnIPv6("/etc/nginx/conf.d/default.conf")
		if err := fillTemplates(); err != nil {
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

// say tells what was done, unless nobody wants to know.
func say(format string, args ...any) {
	if os.Getenv("NGINX_ENTRYPOINT_QUIET_LOGS") == "" {
		fmt.Printf("entrypoint: "+format+"\n", args...)
	}
}

// tellScripts names the scripts that nginx's image would run.
func tellScripts(dir string) {
	_ = walkFiles(dir, func(path string) error { // only a notice depends on it
		if strings.HasSuffix(path, ".sh") || strings.HasSuffix(path, ".envsh") {
			fmt.Fprintf(os.Stderr, "entrypoint: %s does not run: this image has no shell. Do its work while you build your image, or in an init container\n", path)
		}
		return nil
	})
}

// listenOnIPv6 lets the default server listen on IPv6, too, if the machine has that and the file is as it was.
func listenOnIPv6(path string) {
	text, err := os.ReadFile(path)
	if _, missing := os.Stat("/proc/net/if_inet6"); missing != nil || err != nil || string(text) != defaultServer {
		return
	}
	const listen = "listen 80;"
	both := strings.Replace(defaultServer, listen, listen+"\n    listen [::]:80;", 1)
	if err := os.WriteFile(path, []byte(both), 0o644); err != nil {
		say("no IPv6: %s", err)
	}
}
