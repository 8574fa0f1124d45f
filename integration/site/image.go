package site

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing/fstest"
)

// ContainerImage is the image that all hosts have. Its one program is /bin/busybox, and it sleeps
// by default, so it is the pause image too.
const ContainerImage = "lab.invalid/busybox:1"

func writeBusyboxImage(path, busybox string) error {
	program, err := os.ReadFile(busybox)
	if err != nil {
		return err
	}
	layer, err := archive(fstest.MapFS{"bin/busybox": {Data: program, Mode: 0o755}})
	if err != nil {
		return err
	}
	return writeImage(path, ContainerImage, layer)
}

// writeImage writes an image whose layer has busybox, in the format of docker save.
func writeImage(path, name string, layer []byte) error {
	image, err := archive(fstest.MapFS{
		"layer.tar": {Data: layer},
		"config.json": {Data: fmt.Appendf(nil, `{"architecture": %q, "os": "linux",
			"config": {"Entrypoint": ["/bin/busybox"], "Cmd": ["sleep", "1000000"]},
			"rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]}}`, runtime.GOARCH, sha256.Sum256(layer))},
		"manifest.json": {Data: fmt.Appendf(nil,
			`[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, name)},
	})
	return errors.Join(err, os.WriteFile(path, image, 0o644))
}

func archive(files fstest.MapFS) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := errors.Join(w.AddFS(files), w.Close())
	return b.Bytes(), err
}
