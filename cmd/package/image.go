package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// writeImage writes a container image as an OCI image layout archive that older Docker versions can also load.
func (r *releaseBuilder) writeImage(binary, arch string) error {
	files, err := r.buildImageLayer(binary, arch)
	if err != nil {
		return err
	}
	dockerfile, err := os.ReadFile("cmd/package/image/Dockerfile")
	if err != nil {
		return err
	}
	runConfig, err := parseImageConfig(string(dockerfile))
	if err != nil {
		return err
	}
	compressed, err := gzipBytes(files)
	if err != nil {
		return err
	}
	var a tarBuilder
	layer := a.addBlob("layer.v1.tar+gzip", compressed)
	config := a.addBlob("config.v1+json", mustJSON(map[string]any{
		"architecture": arch, "os": "linux", "created": r.commitTime, "config": runConfig,
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{sha256Digest(files)}},
	}))
	manifest := a.addBlob("manifest.v1+json", mustJSON(map[string]any{
		"schemaVersion": 2, "mediaType": ociMediaTypePrefix + "manifest.v1+json", "config": config, "layers": []ociDescriptor{layer},
	}))
	tag := strings.NewReplacer("~", "-", "+", "-").Replace(r.version)
	manifest.Platform = map[string]string{"architecture": arch, "os": "linux"}
	manifest.Annotations = map[string]string{"org.opencontainers.image.ref.name": tag, "io.containerd.image.name": "docker.io/library/weir:" + tag}
	a.addFile("index.json", mustJSON(map[string]any{"schemaVersion": 2, "manifests": []ociDescriptor{manifest}}), 0o644)
	a.addFile("oci-layout", mustJSON(map[string]any{"imageLayoutVersion": "1.0.0"}), 0o644)
	a.addFile("manifest.json", mustJSON([]any{
		map[string]any{"Config": config.path(), "RepoTags": []string{"weir:" + tag}, "Layers": []string{layer.path()}},
	}), 0o644)
	text, err := a.build(r.commitTime)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.outDir, "weir_"+r.version+"_"+arch+".image.tar"), text, 0o644)
}

const ociMediaTypePrefix = "application/vnd.oci.image."

// ociDescriptor is an OCI content descriptor.
type ociDescriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    map[string]string `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

func (d *ociDescriptor) path() string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

func sha256Digest(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// addBlob adds a blob and returns its descriptor.
func (a *tarBuilder) addBlob(kind string, content []byte) ociDescriptor {
	d := ociDescriptor{MediaType: ociMediaTypePrefix + kind, Digest: sha256Digest(content), Size: len(content)}
	a.addFile(d.path(), content, 0o644)
	return d
}

// mustJSON encodes v, which holds only strings, numbers and times and so cannot fail.
func mustJSON(v any) []byte {
	var text bytes.Buffer
	if err := json.NewEncoder(&text).Encode(v); err != nil {
		panic(err)
	}
	return text.Bytes()
}

// parseImageConfig extracts the image's runtime configuration from a Dockerfile.
func parseImageConfig(dockerfile string) (map[string]any, error) {
	runConfig := map[string]any{}
	var environment []string
	for line := range strings.Lines(dockerfile[strings.LastIndex(dockerfile, "\nFROM ")+1:]) {
		word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch word {
		case "", "FROM", "COPY":
		case "ENV":
			environment = append(environment, rest)
		case "EXPOSE":
			runConfig["ExposedPorts"] = map[string]any{rest + "/tcp": struct{}{}}
		case "STOPSIGNAL":
			runConfig["StopSignal"] = rest
		case "ENTRYPOINT", "CMD":
			var words []string
			if err := json.Unmarshal([]byte(rest), &words); err != nil {
				return nil, fmt.Errorf("%s in Dockerfile: %w", word, err)
			}
			runConfig[map[string]string{"ENTRYPOINT": "Entrypoint", "CMD": "Cmd"}[word]] = words
		default:
			return nil, fmt.Errorf("unsupported Dockerfile instruction %s", word)
		}
	}
	runConfig["Env"] = environment
	return runConfig, nil
}
