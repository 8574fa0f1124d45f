// Package bugreport collects the archive of shimctl report: a server's versions, status, settings,
// logs and profiles, without secrets. It also works while kineshim is down.
package bugreport

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"
)

// WriteArchive collects the report, and writes it as a .tar.gz file. It names each part on progress.
func (m *Machine) WriteArchive(ctx context.Context, out, progress io.Writer) error {
	files := m.collect(ctx, progress)

	compressed := gzip.NewWriter(out)
	archive := tar.NewWriter(compressed)
	now := time.Now().Truncate(time.Second) // tar would round it into the future
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{Name: m.ReportName + "/" + name, Mode: 0o600, Size: int64(len(files[name])), ModTime: now}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}
