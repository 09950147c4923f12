// Package archives tests that the working tree opens the data that each release has stored.
//
// testdata has one archive per release, which TestRecordArchive made with that release's binary. An archive is never recorded again. It
// has a directory for each site, which is a standalone node or a cluster:
//
//	SITE/report.json   what the release reported about its data before it stopped
//	SITE/weir.backup   a backup of that data
//	SITE/n1, n2, n3    the prefix of each node: configuration, data directory, state files and cache
//
// The sites "zoneless-*" have runtime changes of an upstream that has lost its zone, which were inactive in 0.1.0. "odd-text" has a
// shared configuration with CR line ends and an invalid, unused oidc_provider. "upgraded" went from 0.1.0 to 0.3.0. sites_test.go
// describes the others. All keys and tokens were made for these archives.
//
// The data holds addresses and expiry times. The test therefore runs on simulated machines with the recorded addresses and clock.
package archives

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/control"
)

const (
	archiveSuffix = ".tar.gz"
	reportFile    = "report.json"
	backupFile    = "weir.backup"
)

// The addresses are those that package nodetest gives to three nodes and one further machine.
const (
	firstNodeHost = 3
	servicesAddr  = "10.77.0.6" // the backends, and while recording also DNS, Consul, the OpenID provider and the CA
	backendNames  = "abcdef"    // each has a port of its own
)

func backendAddr(name string) string {
	return fmt.Sprint(servicesAddr, ":", 8001+strings.Index(backendNames, name))
}

// report is what a release has said about a site.
type report struct {
	StoppedAt time.Time `json:"stopped_at"`
	// Responses has the responses of each node's control socket, by the path below /v2.
	Responses []map[string]json.RawMessage `json:"responses"`
	Probes    []probe                      `json:"probes"`
	// PurgedPaths were cached, and then purged while nodes were down.
	PurgedPaths []string `json:"purged_paths,omitempty"`
	JoinTokens  []string `json:"join_tokens,omitempty"`
}

// probe is a client's request, and its result.
type probe struct {
	Name       string            `json:"name"`
	Path       string            `json:"path,omitempty"`
	Header     map[string]string `json:"header,omitempty"`
	ServerName string            `json:"server_name,omitempty"` // if set, the probe is a TLS handshake
	// IgnoresStatus is set if it only matters that weir does not pass the request on.
	IgnoresStatus bool `json:"ignores_status,omitempty"`
	// NotInBackup is set if the result depends on data that no backup has.
	NotInBackup bool `json:"not_in_backup,omitempty"`
	// Result is the hash of the certificate, or the distinct responses to requestsPerProbe requests.
	Result string `json:"result"`
}

// requestsPerProbe is enough for round robin to reach each server of an upstream.
const requestsPerProbe = 12

// endpoint is a node as its clients and its operator reach it.
type endpoint struct {
	clients, shell host.Host
	addr           string
	prefix         string
}

// run returns the result of a probe.
func (e endpoint) run(p probe) (string, error) {
	if p.ServerName != "" {
		return e.certificateHash(p.ServerName)
	}
	results := map[string]bool{}
	for range requestsPerProbe {
		resp, body, err := e.request(http.MethodGet, p.Path, "", p.Header)
		if err != nil {
			return "", err
		}
		switch {
		case strings.HasPrefix(body, "from "):
		case p.IgnoresStatus:
			body = "refused"
		default: // weir's own pages may change
			body = fmt.Sprint("status ", resp.StatusCode)
		}
		results[body] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(results)), ", "), nil
}

func (e endpoint) certificateHash(serverName string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	conn, err := e.clients.Dial(ctx, "tcp", e.addr+":443")
	if err != nil {
		return "", err
	}
	defer conn.Close()
	client := tls.Client(conn, &tls.Config{ServerName: serverName, InsecureSkipVerify: true}) //nolint:gosec // the hash is compared
	if err := client.HandshakeContext(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x", sha256.Sum256(client.ConnectionState().PeerCertificates[0].Raw)), nil
}

// request sends a request to port 80.
func (e endpoint) request(method, path, body string, header map[string]string) (*http.Response, string, error) {
	req, err := http.NewRequest(method, "http://app.test"+path, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	for name, value := range header {
		req.Header.Set(name, value)
	}
	return roundTrip(e.clients, "tcp", e.addr+":80", req)
}

// query reads a route of the control socket.
func (e endpoint) query(route string) (json.RawMessage, error) {
	req, err := http.NewRequest(http.MethodGet, "http://weir/v2"+route, nil)
	if err != nil {
		return nil, err
	}
	resp, body, err := roundTrip(e.shell, "unix", control.SocketPath(filepath.Join(e.prefix, "data")), req)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return json.RawMessage(body), err
}

func roundTrip(from host.Host, network, addr string, req *http.Request) (*http.Response, string, error) {
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return from.Dial(ctx, network, addr) },
		DisableKeepAlives: true,
	}
	ctx, cancel := context.WithTimeout(req.Context(), 20*time.Second)
	defer cancel()
	resp, err := transport.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp, string(body), err
}

// cachedWhileRecording marks the cacheable responses that a release has stored.
const cachedWhileRecording = "while recording"

// serveBackends starts the backends. They respond with their name and the header X-Value. While recording, backend f fails.
func serveBackends(t *testing.T, h host.Host, isRecording bool) {
	for _, name := range strings.Split(backendNames, "") {
		serve(t, h, backendAddr(name), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			words := append([]string{"from", name}, r.Header.Values("X-Value")...)
			if isRecording && strings.HasPrefix(r.URL.Path, "/cached/") {
				words = append(words, cachedWhileRecording)
			}
			if isRecording && name == "f" {
				w.WriteHeader(http.StatusInternalServerError)
			}
			fmt.Fprint(w, strings.Join(words, " "))
		}))
	}
}

func serve(t *testing.T, h host.Host, addr string, handler http.Handler) {
	l, err := h.Machine().Listen("tcp", addr)
	must(t, err)
	server := &http.Server{Handler: handler}
	go server.Serve(l) //nolint:errcheck // it ends with the test
	t.Cleanup(func() { server.Close() })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// archivedFile is a regular file of an archive.
type archivedFile struct {
	data    []byte
	modTime time.Time
}

// site holds the files of a site by their paths within its directory.
type site map[string]archivedFile

// readArchives returns all sites by "RELEASE/SITE".
func readArchives(t *testing.T) map[string]site {
	paths, err := filepath.Glob("testdata/*" + archiveSuffix)
	must(t, err)
	sites := map[string]site{}
	for _, path := range paths {
		packed, err := os.ReadFile(path)
		must(t, err)
		unpacked, err := gzip.NewReader(bytes.NewReader(packed))
		must(t, err)
		files := tar.NewReader(unpacked)
		for header, err := files.Next(); !errors.Is(err, io.EOF); header, err = files.Next() {
			must(t, err)
			data, err := io.ReadAll(files)
			must(t, err)
			dir, name, _ := strings.Cut(header.Name, "/")
			key := strings.TrimSuffix(filepath.Base(path), archiveSuffix) + "/" + dir
			if sites[key] == nil {
				sites[key] = site{}
			}
			sites[key][name] = archivedFile{data: data, modTime: header.ModTime}
		}
	}
	return sites
}

// extract writes the files to dir.
func (s site) extract(t *testing.T, dir string) {
	for name, file := range s {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, file.data, 0o600))
		must(t, os.Chtimes(path, file.modTime, file.modTime))
	}
}

// writeArchive packs the regular files of dir, except logs, into a new file. It puts the nodes' copies of a file side by side, where
// gzip finds what they have in common.
func writeArchive(t *testing.T, dir, path string) {
	var names []string
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && entry.Name() != "error.log" {
			names = append(names, name)
		}
		return err
	}))
	withoutNode := strings.NewReplacer("/n1/", "/", "/n2/", "/", "/n3/", "/")
	slices.SortStableFunc(names, func(a, b string) int { return strings.Compare(withoutNode.Replace(a), withoutNode.Replace(b)) })
	var out bytes.Buffer
	packed, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	must(t, err)
	files := tar.NewWriter(packed)
	for _, name := range names {
		info, err := os.Stat(filepath.Join(dir, name))
		must(t, err)
		data, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		must(t, files.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data)), ModTime: info.ModTime()}))
		_, err = files.Write(data)
		must(t, err)
	}
	must(t, errors.Join(files.Close(), packed.Close()))
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	must(t, err)
	_, err = out.WriteTo(file)
	must(t, errors.Join(err, file.Close()))
}
