package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/configcheck"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/rollout"
)

func isVersionArg(arg string) bool { return strings.Trim(arg, "0123456789") == "" }

// comparesTwoFiles reports whether the command is `weir config diff --effective OLD NEW`, which asks no node.
func (e *commandInvocation) comparesTwoFiles() bool {
	return e.opts.effectiveDiff && len(e.args) == 2 && !slices.ContainsFunc(e.args, isVersionArg)
}

// diffEffective implements `weir config diff --effective`.
func diffEffective(ctx context.Context, e *commandInvocation) (err error) {
	var d *configcheck.EffectiveDiff
	switch {
	case e.comparesTwoFiles() && (e.opts.remote.servers != nil || e.opts.controlSocketPath != ""):
		return &usageError{"a comparison of two files asks no node, so it takes neither --server nor --socket"}
	case e.comparesTwoFiles():
		d, err = configcheck.DiffFiles(ctx, e.args[0], e.args[1], e.checkOptions())
	case len(e.args) == 1 && !isVersionArg(e.args[0]):
		d, err = e.diffFileWithRunning(ctx, e.args[0])
	default:
		d, err = e.diffStoredVersions(ctx)
	}
	if err != nil {
		return err
	}
	err = e.printResult(d, func(w io.Writer) {
		writeDiffWarnings(e.errOut, d)
		writeEffectiveDiff(w, d)
	})
	if err == nil && e.opts.diffExitCode && len(d.Groups) > 0 {
		return errFilesDiffer
	}
	return err
}

func (e *commandInvocation) diffFileWithRunning(ctx context.Context, path string) (*configcheck.EffectiveDiff, error) {
	status, err := rollout.StatusEndpoint.Call(ctx, e.client, nil)
	if admin.CodeOf(err) == admin.NoCluster || (err == nil && status.Current == 0) {
		return e.diffFileWithLocalFile(ctx, path, false)
	}
	if err != nil {
		return nil, err
	}
	b, err := bundleConfigFiles(ctx, e, path)
	if err != nil {
		return nil, err
	}
	return e.diffBundleWithCurrent(ctx, b)
}

const compareTwoFilesAdvice = `; compare two files with "weir config diff --effective OLD NEW"`

// diffFileWithLocalFile compares a file with the node's own one, as the node has loaded it.
func (e *commandInvocation) diffFileWithLocalFile(ctx context.Context, path string, asVersion bool) (*configcheck.EffectiveDiff, error) {
	if e.client.Remote != nil {
		return nil, errors.New("there is no shared configuration yet, and a node's own file can be read only on that node" + compareTwoFilesAdvice)
	}
	running, err := lifecycle.ConfigEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return nil, err
	}
	o := configcheck.Options{Prefix: cmp.Or(e.opts.prefix, filepath.Dir(running.File)), Globals: e.opts.globalDirectives, Host: e.program.Host}
	var snapshot map[string][]byte
	before, err := configcheck.LoadForDiff(running.File, o, false)
	if err != nil || lifecycle.ConfigDigest(before.Config) != running.Digest { // only then, because the request is audited
		snapshot, err = e.fetchLoadedFiles(ctx, running.File)
		if err != nil {
			return nil, err
		}
		before, err = configcheck.LoadSnapshotForDiff(running.File, snapshot, o, false)
	}
	asVersion = err == nil && (asVersion || before.Config.Shared != nil)
	if asVersion {
		before, err = configcheck.LoadSnapshotForDiff(running.File, snapshot, o, true)
	}
	if err != nil {
		return nil, err
	}
	path, err = filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	after, err := configcheck.LoadForDiff(path, o, asVersion)
	if err != nil {
		return nil, err
	}
	return configcheck.Diff(ctx, before, after)
}

func (e *commandInvocation) fetchLoadedFiles(ctx context.Context, mainFile string) (map[string][]byte, error) {
	loaded, err := lifecycle.ConfigFilesEndpoint.Call(ctx, e.client, nil)
	return loaded.Files, err
}

func (e *commandInvocation) fetchVersion(ctx context.Context, number int) (configcheck.Version, int, error) {
	c, err := rollout.ShowEndpoint.Call(ctx, e.client, admin.Params{"version": strconv.Itoa(number)})
	return configcheck.Version{Dir: c.Dir, Main: c.Main, Files: c.Files}, c.Version, err
}

func (e *commandInvocation) diffBundleWithCurrent(ctx context.Context, b *bundle.Bundle) (*configcheck.EffectiveDiff, error) {
	current, number, err := e.fetchVersion(ctx, 0)
	if err != nil {
		return nil, err
	}
	var files rollout.Diff
	var filesErr error
	if current.HasSecrets() {
		files, filesErr = rollout.DiffFilesEndpoint.Send(ctx, e.client, nil, *b)
		if filesErr == nil && files.From != number {
			return nil, errors.New("the current version has changed during the comparison")
		}
	}
	d, err := configcheck.DiffVersions(ctx, current, configcheck.VersionOf(b), files.Files, b.NodeDirs)
	if err == nil && filesErr != nil {
		d.Warnings = append(d.Warnings, "secrets, keys and password files were not compared: "+filesErr.Error())
	}
	return d, err
}

func (e *commandInvocation) diffStoredVersions(ctx context.Context) (*configcheck.EffectiveDiff, error) {
	files, err := diffVersionArgs(ctx, e)
	if err != nil {
		return nil, err
	}
	if files.From == 0 {
		return nil, fmt.Errorf("version %d has no earlier version to compare it with", files.To)
	}
	from, _, fromErr := e.fetchVersion(ctx, files.From)
	to, _, toErr := e.fetchVersion(ctx, files.To)
	status, statusErr := rollout.StatusEndpoint.Call(ctx, e.client, nil)
	if err := cmp.Or(fromErr, toErr, statusErr); err != nil {
		return nil, err
	}
	return configcheck.DiffVersions(ctx, from, to, files.Files, status.NodeDirs)
}

// applyEffect is what `weir config apply` has found out about the behavior of a version.
type applyEffect struct {
	*configcheck.EffectiveDiff
	Error string `json:"error,omitempty"` // why there is no comparison
}

// applyDiffTimeout limits how long the comparison delays `weir config apply`.
const applyDiffTimeout = 10 * time.Second

// summarizeEffect compares a version that is about to be applied with the running one. Nothing in it may stop the rollout.
func (e *commandInvocation) summarizeEffect(ctx context.Context, b *bundle.Bundle) *applyEffect {
	ctx, cancel := context.WithTimeout(ctx, applyDiffTimeout)
	defer cancel()
	d, err := e.diffBeforeApply(ctx, b)
	if ctx.Err() != nil && err != nil {
		err = fmt.Errorf("it took longer than %s", applyDiffTimeout)
	}
	if invalid, ok := errors.AsType[*configcheck.InvalidError](err); ok { // the nodes report it
		err = errors.New("there is an error at " + invalid.Position())
	}
	if err != nil {
		if !e.opts.printsJSON() {
			writePrefixedLines(e.errOut, "", "the behavior was not compared with the running configuration: "+err.Error())
		}
		return &applyEffect{Error: err.Error()}
	}
	if !e.opts.printsJSON() {
		writeDiffWarnings(e.errOut, d)
		writeEffectiveSummary(e.errOut, d)
	}
	return &applyEffect{EffectiveDiff: d}
}

func (e *commandInvocation) diffBeforeApply(ctx context.Context, b *bundle.Bundle) (d *configcheck.EffectiveDiff, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("internal error: %v", r)
		}
	}()
	if e.lacksAdminRole(ctx) { // a refused request would be audited
		return nil, errors.New("only the role admin may read it")
	}
	status, err := rollout.StatusEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return nil, err
	}
	if status.Current == 0 {
		return e.diffFileWithLocalFile(ctx, e.args[0], true)
	}
	return e.diffBundleWithCurrent(ctx, b)
}
