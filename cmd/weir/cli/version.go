package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/node"
)

// printVersion handles -v, -h and -V. When weir is run under the name nginx, -V also prints what tools such as certbot
// look for.
func (f *nginxFlags) printVersion(w io.Writer, version string, asNginx bool) {
	printVersion(w, version)
	if f.showHelp {
		printHelp(w)
	}
	if f.showBuildInfo {
		printBuildInfo(w, asNginx)
	}
}

// runVersion implements `weir version`. It ignores arguments other than -o json.
func (p *Program) runVersion(args []string) int {
	if outputFormatOf(args) != jsonOutput {
		printVersion(p.Stdout, p.Version)
		return 0
	}
	if new(commandInvocation).writeJSON(p.Stdout, map[string]string{"version": p.Version}) != nil {
		return exitChangeRejected
	}
	return 0
}

// printVersion prints the version in nginx's format, with the commit unless this is a release build.
func printVersion(w io.Writer, version string) {
	var built string
	if info, ok := debug.ReadBuildInfo(); ok {
		built = commitSuffix(info.Main.Version)
	}
	fmt.Fprintf(w, "weir version: weir/%s%s\n", version, built)
}

// commitSuffix returns the commit and date of a module pseudo-version in parentheses, or "" for other versions. Both a
// build in a checkout and `go install` produce pseudo-versions.
func commitSuffix(module string) string {
	m := regexp.MustCompile(`(\d{4})(\d\d)(\d\d)\d{6}-([0-9a-f]{12})(\+dirty)?$`).FindStringSubmatch(module)
	if m == nil {
		return ""
	}
	text := fmt.Sprintf(" (commit %s of %s-%s-%s", m[4], m[1], m[2], m[3])
	if m[5] != "" {
		text += ", modified"
	}
	return text + ")"
}

// printBuildInfo prints the build information. The last line has nginx's format, because scripts parse it for the path of
// the configuration file.
func printBuildInfo(w io.Writer, asNginx bool) {
	modules := ""
	if asNginx {
		fmt.Fprintf(w, "compatible with nginx version: nginx/%s\n", request.NginxVersion)
		modules = " --with-http_ssl_module"
	}
	fmt.Fprintf(w, "built with %s for %s/%s", runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				fmt.Fprintf(w, " from %s", s.Value)
			}
		}
	}
	fmt.Fprintf(w, "\nTLS SNI support enabled\n")
	fmt.Fprintf(w, "configure arguments: --prefix=%s --conf-path=%s --error-log-path=%s --http-log-path=%s --pid-path=%s%s\n",
		filepath.Dir(defaultConfigFile()), defaultConfigFile(), config.DefaultErrorLog, config.DefaultAccessLog, node.DefaultPIDFile, modules)
}
