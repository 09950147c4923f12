package packaging

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// composeProject is the part of the output of `docker-compose config` that decides how weir starts.
type composeProject struct {
	Services         map[string]composeService
	Configs, Secrets map[string]struct{ File string }
}

type composeService struct {
	Hostname                  string
	Configs, Secrets, Volumes []struct{ Source, Target string }
	Ports                     []struct{ Target int }
}

// loadComposeExample validates a copy of the Compose example, with a secret that belongs to an ordinary user.
func loadComposeExample(t *testing.T) (project composeProject) {
	t.Helper()
	compose := program.RequireFromConda(t, "docker-compose")
	program.Require(t, "openssl")
	dir := t.TempDir()
	mustRunScript(t, dir, nil, "cp "+filepath.Join(harness.RepoRoot, "examples/compose/*")+" .")
	for line := range strings.Lines(harness.CodeBlocks(t, "docs/guides/containers.md", "## Docker Compose")[0].Text) {
		if strings.Contains(line, "cluster.secret") {
			mustRunScript(t, dir, nil, line+"chown 1000:1000 cluster.secret")
		}
	}
	var warnings strings.Builder
	cmd := exec.Command(compose, "config", "--format", "json")
	cmd.Dir = dir
	cmd.Stderr = &warnings
	out, err := cmd.Output()
	if err != nil || warnings.Len() > 0 {
		t.Fatalf("docker-compose config: %v: %s", err, &warnings)
	}
	if err := json.Unmarshal(out, &project); err != nil {
		t.Fatal(err)
	}
	return project
}

// mountFiles gives the image on m the configs, secrets and volumes of a service.
func (p *composeProject) mountFiles(t *testing.T, m *network.Machine, service composeService) {
	t.Helper()
	files := map[string]string{}
	for _, config := range service.Configs {
		files[config.Target] = p.Configs[config.Source].File
	}
	for _, secret := range service.Secrets {
		files[secret.Target] = p.Secrets[secret.Source].File
	}
	for target, source := range files {
		mustRunScript(t, "/", nil, fmt.Sprintf("cp -p %s %s", source, m.Path("/root")))
		m.Run(fmt.Sprintf("install -D /dev/null /image%[2]s && mount --bind -o ro /root/%[1]s /image%[2]s", filepath.Base(source), target))
	}
	for _, volume := range service.Volumes {
		m.Run("mkdir -p /volume && mount --bind /volume /image" + volume.Target)
	}
}

// TestComposeExample starts each service of the Compose example from the image, on a machine with the files and the name
// server that Docker would provide. The nodes must form a cluster and find the backend.
func TestComposeExample(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	program.Require(t, "curl")
	program.Require(t, "dnsmasq")
	project := loadComposeExample(t)
	i := readImage(t, harness.PackageOf(t, ".image.tar"))
	inContainer := "env " + strings.Join(i.chrootArgs("0"), " ") + " "
	start := "setsid " + inContainer + "'" + strings.Join(slices.Concat(i.start.Config.Entrypoint, i.start.Config.Cmd), "' '") + "'"

	n := network.New(t, "10.88.23.0/24")
	names := slices.Sorted(maps.Keys(project.Services))
	addr := func(index int) string { return fmt.Sprint("10.88.23.", 10+index) }
	nameServer := "dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --domain-needed --bind-interfaces --listen-address=127.0.0.11"
	for index, name := range names {
		nameServer += " --host-record=" + name + "," + addr(index)
	}
	nodes := map[string]*network.Machine{}
	for index, name := range names {
		service := project.Services[name]
		m := i.machine(t, n, name, addr(index))
		project.mountFiles(t, m, service)
		if err := os.WriteFile(m.Path("/image/etc/resolv.conf"), []byte("nameserver 127.0.0.11\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		m.Run(nameServer + " && (" + start + " >/output 2>&1 </dev/null &)")
		if service.Hostname == name {
			nodes[name] = m
		}
	}
	if len(nodes) != 3 {
		t.Fatalf("%d services are named like their hosts, want 3", len(nodes))
	}
	for name, m := range nodes {
		url := fmt.Sprint("http://127.0.0.1:", project.Services[name].Ports[0].Target, "/")
		ready := inContainer + "weir status && [[ $(" + inContainer + `weir cluster members | grep -c "voter.*alive\|leader.*alive") == 3 ]]`
		m.Run("timeout 90 bash -c 'until " + ready + "; do sleep 0.2; done' >/status 2>&1 || { tail /status /output; exit 1; }")
		if err := harness.ContainsAll(m.Run("curl -ifsS --retry 30 --retry-delay 1 "+url), "weir works", "srv_id="); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		m.Run("test -S /volume/control.sock") // the data directory is on the volume
	}
}
