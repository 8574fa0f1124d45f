// Command oci builds the container image of raftwitness from static binaries, without a container
// engine. The same inputs give the same bytes. `make image` runs it, in the repository's root.
//
// It writes one archive per architecture in the format of `docker save`, because Docker loads
// OCI archives only with its containerd image store, which a NAS with Docker 20.10 or 24 doesn't
// use. For registries, it also writes an OCI image layout with all architectures.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// platforms has the architectures, by their names in the Makefile.
var platforms = map[string]v1.Platform{
	"amd64": {OS: "linux", Architecture: "amd64"},
	"arm64": {OS: "linux", Architecture: "arm64"},
	"armv7": {OS: "linux", Architecture: "arm", Variant: "v7"},
	"armv6": {OS: "linux", Architecture: "arm", Variant: "v6"},
}

// repository has a host, so that no engine looks for a missing image on Docker Hub, where anyone
// could publish one with this name.
const repository = "localhost/raftwitness"

// notInTag matches what a version can contain, but a tag can't.
var notInTag = regexp.MustCompile(`[^A-Za-z0-9_.-]`)

func main() {
	dist := flag.String("dist", "dist", "the directory with the results of make cross, and for the images")
	version := flag.String("version", "", "the version of the binaries")
	created := flag.Int64("created", 0, "the time of the image and its files, in seconds since 1970")
	flag.Parse()
	if err := build(*dist, *version, time.Unix(*created, 0).UTC(), flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "build the image:", err)
		os.Exit(1)
	}
}

func build(dist, version string, created time.Time, architectures []string) error {
	if version == "" || len(architectures) == 0 {
		return errors.New("usage: oci -version VERSION ARCH...")
	}
	tag, err := name.NewTag(repository + ":" + notInTag.ReplaceAllString(version, "-"))
	if err != nil {
		return err
	}
	var index v1.ImageIndex = empty.Index
	for _, arch := range architectures {
		platform, ok := platforms[arch]
		if !ok {
			return fmt.Errorf("unknown architecture %q: use amd64, arm64, armv7 or armv6", arch)
		}
		img, err := newImage(filepath.Join(dist, "linux-"+arch, "raftwitness"), platform, version, created)
		if err != nil {
			return err
		}
		path := filepath.Join(dist, fmt.Sprintf("raftwitness_%s_%s.docker.tar", tag.TagStr(), arch))
		if err := tarball.WriteToFile(path, tag, img); err != nil {
			return errors.Join(err, os.Remove(path))
		}
		fmt.Println(path)
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: &platform}})
	}
	return writeLayout(filepath.Join(dist, "raftwitness_"+tag.TagStr()+".oci"), tag.TagStr(), index)
}

// writeLayout replaces dir with an OCI image layout that has the index under the tag.
func writeLayout(dir, tag string, index v1.ImageIndex) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	l, err := layout.Write(dir, empty.Index)
	if err == nil {
		err = l.AppendIndex(index, layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": tag}))
	}
	if err == nil {
		fmt.Println(dir)
	}
	return err
}
