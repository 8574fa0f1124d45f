package admin

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// TempFiles returns the size of each session's temporary files, by its process ID. It runs no
// query, which would wait for the CPU behind the statements that write them. pg_ls_tmpdir would
// also miss the directories that parallel workers share.
func (ad *Admin) TempFiles() (map[int]int64, error) {
	bytes := map[int]int64{}
	dir := os.DirFS(filepath.Join(ad.cfg.DataDir, "base", "pgsql_tmp"))
	err := fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // the statement has ended
			return nil
		}
		if err != nil {
			return err
		}
		var pid int
		if _, err := fmt.Sscanf(path, "pgsql_tmp%d.", &pid); err == nil {
			bytes[pid] += info.Size()
		}
		return nil
	})

	sessions := map[int]int64{}
	for pid, size := range bytes {
		sessions[sessionOf(pid)] += size
	}
	return sessions, err
}
