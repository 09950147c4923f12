package cli

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/redact"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/debug"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	defaultCPUProfile = 5 * time.Second
	// The time for one document of the cluster, and for all of them.
	debugDocumentTimeout, debugDocumentsTimeout = 8 * time.Second, 30 * time.Second
)

func debugCommand() command {
	return command{subcommand: subcommand{
		name:              "debug",
		argsUsage:         "FILE.tar.gz",
		summary:           "Save redacted diagnostics of all nodes for a bug report",
		minArgs:           1,
		maxArgs:           1,
		subcommandOptions: []string{"--node", "--cpu-profile"},
		handler:           saveDebugArchive,
	}}
}

// debugDocument is a response of the API that goes into the archive.
type debugDocument struct {
	file   string
	spec   admin.Spec
	params admin.Params
	// definesNames says that its names come from operators, so that this and the following documents may show them.
	definesNames bool
}

func debugDocuments() []debugDocument {
	local := admin.Params{"consistency": "local"}
	return []debugDocument{
		{file: "nodes.json", spec: members.ListEndpoint.Spec(), params: admin.Params{"info": "true"}, definesNames: true},
		{file: "upstreams.json", spec: servers.ListEndpoint.Spec(), params: local, definesNames: true},
		{file: "status.json", spec: monitor.StatusEndpoint.Spec(), definesNames: true},
		{file: "routes.json", spec: monitor.RouteStatsEndpoint.Spec(), definesNames: true},
		{file: "health.json", spec: monitor.HealthEndpoint.Spec()},
		{file: "events.json", spec: monitor.EventsEndpoint.Spec(), params: admin.Params{"limit": "1000"}},
		{file: "requests.json", spec: monitor.TracesEndpoint.Spec(), params: admin.Params{"limit": "200"}},
		{file: "server-states.json", spec: servers.StatesEndpoint.Spec()},
		{file: "config-versions.json", spec: rollout.StatusEndpoint.Spec()},
		{file: "releases.json", spec: release.ListEndpoint.Spec(), params: local},
		{file: "certificates.json", spec: certs.ListEndpoint.Spec(), params: local},
	}
}

// debugManifest is the result of the command, and the file manifest.json.
type debugManifest struct {
	Created time.Time     `json:"created"`
	Version string        `json:"version"` // of the command
	Nodes   []string      `json:"nodes"`
	Missing []missingFile `json:"missing"`
}

type missingFile struct {
	Path   string `json:"path"`
	Reason string `json:"reason"`
}

// debugArchive is built in memory, so that an interrupted command leaves no file.
type debugArchive struct {
	manifest debugManifest
	files    map[string][]byte
	redactor *redact.Redactor
	firstErr error
}

func saveDebugArchive(ctx context.Context, e *commandInvocation) error {
	cpuTime := *cmp.Or(e.opts.cpuProfile, new(defaultCPUProfile))
	if cpuTime > debug.MaxCPUProfile {
		return &usageError{fmt.Sprintf("--cpu-profile must be at most %s", debug.MaxCPUProfile)}
	}
	a := &debugArchive{
		manifest: debugManifest{Created: time.Now().UTC().Truncate(time.Second), Version: e.program.Version, Nodes: []string{}, Missing: []missingFile{}},
		files:    map[string][]byte{},
		redactor: redact.New(),
	}
	if cpuTime > 0 && !e.opts.printsJSON() {
		fmt.Fprintf(e.errOut, "collecting, with a CPU profile of %s\n", cpuTime)
	}
	if err := a.addNodes(ctx, e, cpuTime); err != nil {
		return err
	}
	a.addDocuments(ctx, e.client)
	if len(a.files) == 0 {
		return a.firstErr
	}
	data, err := a.encode()
	if err != nil {
		return err
	}
	name := e.args[0]
	if name == stdioFileName {
		a.writeMissing(e.errOut)
		_, err = e.out.Write(data)
		return err
	}
	if err := writePrivateFile(name, data); err != nil {
		return fmt.Errorf("write %q: %w", name, errno.Of(err))
	}
	return e.printResult(a.manifest, func(w io.Writer) {
		nodes := cmp.Or(strings.Join(a.manifest.Nodes, ", "), "none")
		fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("saved %s (%d KB); nodes: %s", name, len(data)>>10+1, nodes)))
		a.writeMissing(w)
		fmt.Fprintln(w, "values are hidden, but host names, addresses and paths are not; review it before you publish it")
	})
}

// addNodes adds the files of each node. It fails only if the user can correct the cause; otherwise the documents may still help.
func (a *debugArchive) addNodes(ctx context.Context, e *commandInvocation, cpuTime time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, debug.Timeout+cpuTime+debugDocumentTimeout)
	defer cancel()
	report, err := debug.CollectEndpoint.Call(ctx, e.client, admin.Params{"node": e.opts.requestFilter.node, "cpu_profile": cpuTime.String()})
	isRefused := slices.Contains([]admin.ErrorCode{admin.Unauthorized, admin.Forbidden, admin.NodeNotFound}, admin.CodeOf(err))
	if isRefused || errors.As(err, new(*control.UnreachableError)) {
		return err
	}
	if err != nil {
		a.addMissing("nodes", err)
	}
	for _, part := range report.Parts {
		a.addPart(&part)
	}
	return nil
}

func (a *debugArchive) addPart(part *debug.Part) {
	pathOf := func(name string) string { return path.Join("nodes", path.Clean("/"+part.Node), path.Clean("/"+name)) }
	contents, err := part.Decode()
	if err != nil {
		a.addMissing(pathOf(part.Name), err)
		return
	}
	if !slices.Contains(a.manifest.Nodes, part.Node) {
		a.manifest.Nodes = append(a.manifest.Nodes, part.Node)
	}
	a.redactor.Allow(contents.Names...)
	for name, text := range contents.Texts {
		a.files[pathOf(name)] = []byte(text)
	}
	for name, profile := range contents.Profiles {
		a.files[pathOf(name)] = profile
	}
	for name, reason := range contents.Missing {
		a.addMissing(pathOf(name), errors.New(reason))
	}
}

// addDocuments adds the views of the whole cluster. The command redacts them.
func (a *debugArchive) addDocuments(ctx context.Context, client admin.Client) {
	ctx, cancel := context.WithTimeout(ctx, debugDocumentsTimeout)
	defer cancel()
	for _, d := range debugDocuments() {
		text, err := a.fetchDocument(ctx, client, &d)
		if err == nil {
			a.files["cluster/"+d.file] = text
		} else if admin.CodeOf(err) != admin.NoCluster {
			a.addMissing("cluster/"+d.file, err)
		}
	}
}

func (a *debugArchive) fetchDocument(ctx context.Context, client admin.Client, d *debugDocument) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, debugDocumentTimeout)
	defer cancel()
	document := reflect.New(d.spec.Response).Interface()
	if err := client.Do(ctx, d.spec, d.params, admin.None{}, document); err != nil {
		return nil, err
	}
	if d.definesNames {
		a.redactor.AllowNamesIn(document)
	}
	return a.redactor.JSON(document)
}

func (a *debugArchive) addMissing(name string, err error) {
	a.firstErr = cmp.Or(a.firstErr, err)
	a.manifest.Missing = append(a.manifest.Missing, missingFile{Path: name, Reason: err.Error()})
}

func (a *debugArchive) writeMissing(w io.Writer) {
	for _, m := range a.manifest.Missing {
		fmt.Fprintln(w, escapeUnprintable("missing: "+m.Path+": "+m.Reason))
	}
}

// encode adds the manifest, and returns the files as a gzipped tar archive with one top directory.
func (a *debugArchive) encode() ([]byte, error) {
	manifest := a.manifest
	manifest.Missing = slices.Clone(manifest.Missing)
	for i, m := range manifest.Missing {
		manifest.Missing[i].Reason = a.redactor.Text(m.Reason)
	}
	text, err := json.MarshalIndent(manifest, "", "  ")
	if err != nil {
		return nil, err
	}
	a.files["manifest.json"] = append(text, '\n')
	var data bytes.Buffer
	compressor := gzip.NewWriter(&data)
	w := tar.NewWriter(compressor)
	for _, name := range slices.Sorted(maps.Keys(a.files)) {
		header := &tar.Header{Name: "weir-debug/" + name, Mode: 0o600, Size: int64(len(a.files[name])), ModTime: manifest.Created}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(a.files[name]); err != nil {
			return nil, err
		}
	}
	err = errors.Join(w.Close(), compressor.Close())
	return data.Bytes(), err
}
