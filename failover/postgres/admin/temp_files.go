package admin

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
)

var workerTitle = regexp.MustCompile(`^postgres: (?:\S+: )?parallel worker for PID (\d{1,9})`)

// TempFiles returns the size of each session's temporary files, by its process ID. It runs no
// query, which would wait for the CPU behind the statements that write them. pg_ls_tmpdir would
// also miss the directories that parallel workers share.
func (ad *Admin) TempFiles() (map[int]int64, error) {
	bytes, err := ad.tempFilesByProcess()

	sessions := map[int]int64{}
	for pid, size := range bytes {
		sessions[sessionOf(pid)] += size
	}
	return sessions, err
}

// TerminateSpillingWorkers terminates these sessions' parallel workers that have temporary files. Only
// the leader notices a closed connection, and it may be waiting for the disk that its workers fill.
// Workers never commit, so unlike a signal to the leader, this can't interrupt a wait for the standby.
func (ad *Admin) TerminateSpillingWorkers(sessions []int) error {
	bytes, err := ad.tempFilesByProcess()
	for pid := range bytes {
		err = errors.Join(err, terminateIfWorker(pid, sessions))
	}
	return err
}

func terminateIfWorker(pid int, sessions []int) error {
	// The handle comes before the title, so that the signal can't reach a new process with this ID.
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer process.Release()

	leader := sessionOf(pid)
	if leader == pid || !slices.Contains(sessions, leader) {
		return nil
	}

	if err := process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("terminate parallel worker %d: %w", pid, err)
	}
	return nil
}

func (ad *Admin) tempFilesByProcess() (map[int]int64, error) {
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
	return bytes, err
}

// sessionOf returns the leader of a parallel worker, and any other process itself. The title names
// the leader even if update_process_title is off.
func sessionOf(pid int) int {
	title, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have exited
	match := workerTitle.FindSubmatch(title)
	if match == nil {
		return pid
	}
	leader, _ := strconv.Atoi(string(match[1])) // it has only digits
	return leader
}
