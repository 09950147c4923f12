package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strconv"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// exportResult is the output of `weir config export`.
type exportResult struct {
	Version int      `json:"version"`
	Main    string   `json:"main"`  // the path to apply
	Files   []string `json:"files"` // relative to the directory
}

// exportConfig implements `weir config export`.
func exportConfig(ctx context.Context, e *commandInvocation) error {
	dir := e.args[0]
	if _, err := strconv.Atoi(dir); err == nil || dir == "" {
		return &usageError{"the directory comes first; usage: weir config export DIR [VERSION]"}
	}
	versions, err := parseConfigVersionArgs(e.args[1:])
	if err != nil {
		return err
	}
	params := admin.Params{"version": strconv.Itoa(versions[len(versions)-1])}
	v, err := rollout.ExportEndpoint.Call(ctx, e.client, params)
	if err != nil {
		return err
	}
	names, err := v.Export(dir)
	if err != nil {
		return err
	}
	result := exportResult{Version: v.Version, Main: filepath.Join(dir, v.Main), Files: names}
	return e.printResult(result, func(w io.Writer) {
		for _, name := range names {
			fmt.Fprintln(w, escapeUnprintable(filepath.Join(dir, name)))
		}
		fmt.Fprintf(w, "exported version %d, with any keys and passwords in it; the file to apply is %s\n", v.Version, escapeUnprintable(result.Main))
	})
}
