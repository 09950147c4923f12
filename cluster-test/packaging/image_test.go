package packaging

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// image is a container image read from an OCI archive.
type image struct {
	layer []byte
	start struct {
		Config struct {
			Env, Entrypoint, Cmd []string
			StopSignal           string
		}
	}
}

// readImage loads an image by following the archive's references, as a container engine does.
func readImage(t *testing.T, file string) (i image) {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	parts := map[string][]byte{}
	for r := tar.NewReader(f); err == nil; {
		var h *tar.Header
		h, err = r.Next()
		if err == nil {
			parts[h.Name], err = io.ReadAll(r)
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	type descriptor struct {
		Digest string
		Size   int
	}
	blob := func(d descriptor) []byte {
		part := parts["blobs/"+strings.Replace(d.Digest, ":", "/", 1)]
		if len(part) != d.Size || fmt.Sprintf("sha256:%x", sha256.Sum256(part)) != d.Digest {
			t.Fatalf("blob %s: the descriptor has %d bytes, the content %d", d.Digest, d.Size, len(part))
		}
		return part
	}
	decode := func(text []byte, to any) {
		if err := json.Unmarshal(text, to); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	var index struct{ Manifests []descriptor }
	decode(parts["index.json"], &index)
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	decode(blob(index.Manifests[0]), &manifest)
	decode(blob(manifest.Config), &i.start)
	i.layer = blob(manifest.Layers[0])
	return i
}

// machine adds a machine with the image's files in /image.
func (i *image) machine(t *testing.T, n *network.Network, name, addr string) *network.Machine {
	t.Helper()
	m := n.Machine(name, addr, harness.RepoRoot)
	if err := os.WriteFile(m.Path("/root/layer"), i.layer, 0o644); err != nil {
		t.Fatal(err)
	}
	m.Run("mkdir /image && tar -xzf /root/layer -C /image && cd /image && mkdir dev proc && mount --rbind /dev dev && mount -t proc proc proc")
	return m
}

// chrootArgs returns the env(1) arguments that run a command inside /image.
func (i *image) chrootArgs(user string, variables ...string) []string {
	return slices.Concat([]string{"-i"}, i.start.Config.Env, variables, []string{"/usr/sbin/chroot", "--userspec=" + user + ":" + user, "/image"})
}

// TestImage starts the container image as a container engine would and checks that it behaves like the nginx image.
func TestImage(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	program.Require(t, "curl")
	i := readImage(t, harness.PackageOf(t, ".image.tar"))
	n := network.New(t, "10.88.2.0/24")
	m := i.machine(t, n, "docker", "10.88.2.1")
	m.Run(`cd /image && mkdir etc/nginx/templates && echo 'exit 1' >docker-entrypoint.d/50-mine.sh &&
		echo 'include fastcgi.conf; include fastcgi_params; include proxy_params; include scgi_params; include uwsgi_params;
		server { listen ${PORT}; return 200 "$uri by ${WHO}\n"; }' >etc/nginx/templates/mine.conf.template`)
	start := m.Command("env", slices.Concat(i.chrootArgs("0", "PORT=81", "WHO=me"), i.start.Config.Entrypoint, i.start.Config.Cmd)...)
	var output bytes.Buffer
	start.Stdout = &output
	start.Stderr = &output
	if err := start.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- start.Wait() }()
	for url, want := range map[string]string{
		"http://127.0.0.1/": "weir works", "http://[::1]/": "weir works", "http://127.0.0.1/none": "404 Not Found", "http://127.0.0.1:81/x": "/x by me",
	} {
		if got := m.Run("curl -gsS --retry 50 --retry-delay 1 --retry-connrefused " + url); !strings.Contains(got, want) {
			t.Errorf("%s: %s", url, got)
		}
	}
	m.Run("env " + strings.Join(i.chrootArgs("0"), " ") + " nginx -s reload")
	m.Run("kill -" + strings.TrimPrefix(i.start.Config.StopSignal, "SIG") + " $(cat /image/run/nginx.pid)")
	if err := <-ended; err != nil {
		t.Error(err)
	}
	for _, want := range []string{"skipping /docker-entrypoint.d/50-mine.sh", `"GET /none HTTP/1.1" 404`, "[notice]"} {
		if !strings.Contains(output.String(), want) {
			t.Errorf("the terminal output does not contain %s: %s", want, &output)
		}
	}
	i.runManifests(t, n)
}

// serveApp starts the Service "app" in the namespace "shop", and a fake API server that lists it. It returns the files of
// a service account.
func serveApp(t *testing.T, n *network.Network) (account map[string]string) {
	t.Helper()
	host := n.Host("app", "10.88.2.2")
	l, err := host.Listen("tcp", ":3000")
	apiListener, apiErr := host.Listen("tcp", ":443")
	if err != nil || apiErr != nil {
		t.Fatal(err, apiErr)
	}
	var api registry.Server
	api.RequireToken("pod-token")
	api.SetEndpoints(registry.Endpoint{Addr: netip.AddrPortFrom(host.Addr, 3000)})
	mux := http.NewServeMux()
	mux.Handle("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices", &api)
	mux.HandleFunc("/a/", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "from the application") })
	ca, _, conf := harness.NewRegistryCertificate(t, host.Addr)
	server := http.Server{Handler: mux}
	go server.Serve(l)                                  //nolint:errcheck // it ends with the test
	go server.Serve(tls.NewListener(apiListener, conf)) //nolint:errcheck // likewise
	t.Cleanup(func() { server.Close() })
	return map[string]string{"token": "pod-token", "ca.crt": string(ca), "namespace": "shop"}
}

// runManifests starts each pod of the Kubernetes example on a machine with the environment that Kubernetes provides.
// The pods must discover each other.
func (i *image) runManifests(t *testing.T, n *network.Network) {
	t.Helper()
	objects := harness.ReadKubernetesExample(t)
	set := objects["StatefulSet"].Spec
	secret := ""
	hosts := "10.88.2.2 kubernetes.default.svc\n"
	for pod := range set.Replicas {
		hosts += fmt.Sprintf("fd88::%d weir-nodes\n", 10+pod)
	}
	account := serveApp(t, n)
	for pod := range set.Replicas {
		// IPv6 is the harder case for the example.
		name := fmt.Sprint("weir-", pod)
		addr := fmt.Sprint("fd88::", 10+pod)
		m := i.machine(t, n, name, fmt.Sprint("10.88.2.", 10+pod))
		m.Run("ip address add " + addr + "/64 dev $(ip -o route show 10.88.2.0/24 | cut -d' ' -f3) nodad")
		m.Run("cd /image && mkdir -p etc/weir/template etc/weir/secret run/weir etc/account " +
			"run/secrets/kubernetes.io && ln -s /etc/account run/secrets/kubernetes.io/serviceaccount")
		if secret == "" {
			secret = m.Run("cd /image/etc/weir/secret && /image/usr/sbin/weir keygen cluster.secret >/dev/null && cat cluster.secret")
		}
		files := map[string]string{"hosts": hosts, "weir/secret/cluster.secret": secret}
		for name, text := range account {
			files["account/"+name] = text
		}
		for name, text := range objects["ConfigMap"].Data {
			files["weir/template/"+name] = text
		}
		for name, text := range files {
			if err := os.WriteFile(m.Path("/image/etc/"+name), []byte(text), 0o640); err != nil {
				t.Fatal(err)
			}
		}
		var variables []string
		for _, e := range set.Template.Spec.Containers[0].Env {
			variables = append(variables, e.Name+"="+e.Value)
		}
		variables = append(variables, "POD_NAME="+name, "POD_IP="+addr) // field references in the manifest
		m.Run("chown -R 101 /image/etc /image/run/weir /image/var/cache/nginx; install -o 101 /dev/null /said")
		m.Run("setsid env " + strings.Join(i.chrootArgs("101", variables...), " ") + " /docker-entrypoint.sh nginx -g 'daemon off;' >/said 2>&1 </dev/null &")
		if pod == set.Replicas-1 {
			m.Run("curl -fsS --retry 50 --retry-delay 1 --retry-all-errors http://[" + addr + "]:8081/ready -g")
			got := m.Run("curl -gifsS --retry 20 --retry-delay 1 http://[" + addr + "]:8080/a/b")
			if !strings.Contains(got, "from the application") || !strings.Contains(got, "; path=/") {
				t.Errorf("response through a pod: %s", got)
			}
			members := "env " + strings.Join(i.chrootArgs("101", variables...), " ") + " weir cluster members"
			m.Run("timeout 60 bash -c 'until [[ $(" + members +
				" | grep -c \"voter.*alive\\|leader.*alive\") == 3 ]]; do sleep 0.2; done' || { " + members + "; cat /said; exit 1; }")
		}
	}
}
