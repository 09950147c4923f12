package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// sitePath is the main file of the shared configuration.
func (s *demo) sitePath() string { return filepath.Join(s.dir, "site.conf") }

// readMainConf splits examples/weir.conf into the part for each node's own file and the shared http block.
func (s *demo) readMainConf() (main, http string, err error) {
	text, err := os.ReadFile(filepath.Join(s.root, "examples", "weir.conf"))
	main, http, _ = strings.Cut(string(text), "\nhttp {\n")
	return main, "http {\n" + http, err
}

// writeSite writes the shared configuration: the files in examples/ with the demo's ports and name server. withFeatures adds the
// key-value zone and the canary upstream of features.conf.
func (s *demo) writeSite(withFeatures bool) error {
	_, http, err := s.readMainConf()
	if err != nil {
		return err
	}
	files := map[string]string{"site.conf": http}
	for _, path := range []string{"nodejs-basic.conf", "dashboard.conf", "run/features.conf"} {
		text, err := os.ReadFile(filepath.Join(s.root, "examples", path))
		if err != nil {
			return err
		}
		files[filepath.Base(path)] = string(text)
	}
	changes := []string{
		"http {\n", "http {\n" + s.httpsPortMap(),
		fmt.Sprint("$host:", defaultHTTPSPort), "$host:$https_port",
		fmt.Sprintf("    server 127.0.0.1:%d;\n    server 127.0.0.1:%d;\n", defaultApp1Port, defaultApp2Port), s.discoveryDirectives(),
		fmt.Sprint(":", canaryPortInConf), fmt.Sprint(":", s.appPorts[canaryBackend]),
	}
	if withFeatures {
		changes = append(changes,
			"    include dashboard.conf;\n", "    include dashboard.conf;\n    include features.conf;\n",
			"    zone nodejs 64k;\n", "    zone nodejs 64k;\n\n    release_key   $arg_user;\n    release_force $release_side;\n",
			"    location /webapp/ {\n", "    location /webapp/ {\n        if ($blocked) {\n            return 403;\n        }\n")
	}
	for name, text := range files {
		for port, local := range map[int]string{defaultHTTPPort: "http", defaultHTTPSPort: "https", defaultDashboardPort: "dashboard"} {
			listen := regexp.MustCompile(fmt.Sprintf(`listen +127\.0\.0\.1:%d.*;`, port))
			text = listen.ReplaceAllString(text, "include @local/"+local+".conf;")
		}
		files[name] = strings.NewReplacer(changes...).Replace(text)
	}
	return writeFiles(s.dir, files)
}

// httpsPortMap returns a map block from each node's HTTP port to its HTTPS port, so that the http block is the same on
// all nodes.
func (s *demo) httpsPortMap() string {
	text := "    map $server_port $https_port {\n"
	for _, n := range s.nodes {
		text += fmt.Sprintf("        %d %d;\n", n.httpPort, n.httpsPort)
	}
	return text + "    }\n\n"
}

func writeFiles(dir string, files map[string]string) error {
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// deploy does what an operator would do on the new cluster: it applies two versions of the shared configuration, fills the
// block list and starts a canary release. nodes are the services of s.nodes.
func (s *demo) deploy(ctx context.Context, nodes []*service) error {
	first := s.nodes[0]
	for i, reason := range []string{"first version", "add a block list and the upstream nodejs_v2"} {
		if err := s.writeSite(i > 0); err != nil {
			return err
		}
		apply := func() error { return first.run("config", "apply", s.sitePath(), "--now", "--reason", reason) }
		if err := nodes[0].AwaitReady(ctx, startTimeout, apply); err != nil { // refused until the nodes know each other's version
			return first.withErrorLog(err)
		}
	}
	if err := nodes[0].AwaitReady(ctx, startTimeout, s.trustLocalCA); err != nil {
		return first.withErrorLog(err)
	}
	for i, n := range s.nodes {
		if err := nodes[i].AwaitReady(ctx, startTimeout, n.checkServing); err != nil {
			return n.withErrorLog(err)
		}
	}
	for _, command := range [][]string{
		{"keyval", "set", "blocked", "192.0.2.7", "1", "--reason", "password guessing"},
		{"keyval", "set", "blocked", "198.51.100.0/24", "1", "--reason", "scraper"},
		{"release", "start", "nodejs", "--to", "nodejs_v2", "--steps", "25,50,100", "--interval", "24h", "--reason", "try version 2"},
	} {
		if err := nodes[0].AwaitReady(ctx, startTimeout, func() error { return first.run(command...) }); err != nil {
			return first.withErrorLog(err)
		}
	}
	return nil
}
