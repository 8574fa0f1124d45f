package site

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
	return writeImage(path, ContainerImage, runsBusybox, layer)
}

// runsBusybox is the configuration of an image whose layer has busybox.
const runsBusybox = `{"Entrypoint": ["/bin/busybox"], "Cmd": ["sleep", "1000000"]}`

// addImage gives an image to the hosts that install k3s from now on. Its layer is the one that
// scripts/site-files.sh has created in dir.
func (s *Site) addImage(dir, name, config string) {
	s.t.Helper()
	layer, err := os.ReadFile(filepath.Join(s.files, dir, "layer.tar"))
	s.must(err)
	s.must(writeImage(filepath.Join(s.Share(), dir+".tar"), name, config, layer))
}

// writeImage writes an image in the format of docker save.
func writeImage(path, name, config string, layer []byte) error {
	image, err := archive(fstest.MapFS{
		"layer.tar": {Data: layer},
		"config.json": {Data: fmt.Appendf(nil, `{"architecture": %q, "os": "linux", "config": %s,
			"rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]}}`, runtime.GOARCH, config, sha256.Sum256(layer))},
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
