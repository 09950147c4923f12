package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/node/ingress"
	"github.com/weir-lb/weir/node/ingress/ingresscontroller"
)

// readObjects reads the objects in the files that follow the subcommand, or else those of the cluster.
func (f *ingressFlags) readObjects() (*kube.Objects, error) {
	files := f.args[1:]
	objects := kube.NewObjects()
	var err error
	if len(files) == 0 {
		objects, err = f.listObjects()
	}
	for _, name := range files {
		err = errors.Join(err, readManifestPath(objects, name, f.namespace))
	}
	if err != nil {
		return nil, err
	}
	if f.ConfigMap.Name != "" && objects.ConfigMaps[f.ConfigMap] == nil {
		return nil, fmt.Errorf("the ConfigMap %s was not found", f.ConfigMap)
	}
	return objects, nil
}

func (f *ingressFlags) hasFiles() bool { return len(f.args) > 1 }

func (f *ingressFlags) translate() (*ingress.Translation, error) {
	objects, err := f.readObjects()
	if err != nil {
		return nil, err
	}
	translator, err := ingress.NewTranslator(f.Options.Options, f.hasFiles(), nil)
	if err != nil {
		return nil, err
	}
	defer translator.Close()
	return translator.Translate(objects, nil)
}

func (f *ingressFlags) listObjects() (*kube.Objects, error) {
	if err := f.connect(kube.KubeconfigFiles()); err != nil {
		return nil, err
	}
	defer f.API.Close()
	return ingresscontroller.ListObjects(context.Background(), f.Options)
}

// readManifestPath reads a file, the YAML and JSON files below a directory, or for "-" the standard input.
func readManifestPath(objects *kube.Objects, path, namespace string) error {
	if path == "-" {
		return readManifest(objects, os.Stdin, "standard input", namespace)
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path += "/" // follow a symbolic link
	}
	return filepath.WalkDir(path, func(name string, entry fs.DirEntry, err error) error {
		isManifest := slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(name)))
		if err != nil || entry.IsDir() || (name != path && !isManifest) {
			return err
		}
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		defer file.Close()
		return readManifest(objects, file, name, namespace)
	})
}

func readManifest(objects *kube.Objects, from io.Reader, name, namespace string) error {
	text, err := io.ReadAll(io.LimitReader(from, kube.MaxManifestSize+1))
	if err == nil {
		err = objects.ReadManifests(text, namespace)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// ingressCheckResult is the JSON of `weir ingress check`.
type ingressCheckResult struct {
	Served  int               `json:"served"`
	Closed  int               `json:"closed"`
	Skipped int               `json:"skipped"`
	Objects []*ingress.Report `json:"objects"`
	Warning string            `json:"warning,omitempty"`
}

// checkIngresses implements `weir ingress check`.
func checkIngresses(f *ingressFlags, stdout io.Writer) (code int, err error) {
	objects, err := f.readObjects()
	if err != nil {
		return 0, err
	}
	reports, err := ingress.Check(f.Options.Options, objects, f.hasFiles())
	if err != nil {
		return 0, err
	}
	result := ingressCheckResult{Objects: append([]*ingress.Report{}, reports...)}
	for _, r := range reports {
		if f.output != "json" {
			writeIngressReport(stdout, r)
		}
		switch {
		case r.Kind != kube.Ingresses.Name && r.IsClosed():
			code = 1
		case r.Kind != kube.Ingresses.Name:
		case r.Skipped != "":
			result.Skipped++
		case r.IsClosed():
			result.Closed++
			code = 1
		default:
			result.Served++
		}
	}
	if result.Served+result.Closed+result.Skipped == 0 {
		return 0, errors.New(`found no Ingress (an object with "kind: Ingress" and "apiVersion: networking.k8s.io/v1")`)
	}
	if result.Served+result.Closed == 0 {
		result.Warning = "none of these Ingresses would be served; see --ingress-class, --controller-class and --watch-ingress-without-class"
	}
	if f.output == "json" {
		encoder := json.NewEncoder(stdout)
		encoder.SetIndent("", "  ")
		return code, encoder.Encode(result)
	}
	if result.Warning != "" {
		fmt.Fprintf(stdout, "Warning: %s\n", result.Warning)
	}
	_, err = fmt.Fprintf(stdout, "Ingresses: %d served, %d with closed paths, %d skipped\n", result.Served, result.Closed, result.Skipped)
	return code, err
}

func writeIngressReport(w io.Writer, r *ingress.Report) {
	state := "served"
	switch {
	case r.Kind != kube.Ingresses.Name && r.IsClosed():
		state = "rejected: an access rule cannot be enforced, so no new replica would become ready"
	case r.Kind != kube.Ingresses.Name:
		state = "used"
	case r.Skipped != "":
		state = "skipped: " + r.Skipped
	case r.IsClosed():
		state = "paths would return 503"
	}
	fmt.Fprintf(w, "%s %s: %s\n", r.Kind, r.Ref(), escapeUnprintable(state))
	for _, outcome := range []ingress.Outcome{ingress.Closed, ingress.Warning, ingress.Ignored, ingress.Different, ingress.Supported} {
		for _, finding := range r.Findings {
			if finding.Outcome == outcome {
				fmt.Fprintf(w, "  %-9s  %s\n", outcome, strings.TrimSuffix(finding.String(), ": "))
			}
		}
	}
	fmt.Fprintln(w)
}

// renderIngresses implements `weir ingress render`.
func renderIngresses(f *ingressFlags, stdout, stderr io.Writer) error {
	t, err := f.translate()
	if err != nil {
		return err
	}
	for _, r := range t.Reports {
		if r.Skipped != "" {
			fmt.Fprintf(stderr, "weir: %s %s: skipped: %s\n", r.Kind, r.Ref(), escapeUnprintable(r.Skipped))
		}
		for _, finding := range r.Findings {
			if finding.NeedsAttention() {
				fmt.Fprintf(stderr, "weir: %s %s: %s: %s\n", r.Kind, r.Ref(), finding.Outcome, finding)
			}
		}
	}
	_, err = stdout.Write(f.Render(t))
	return err
}
