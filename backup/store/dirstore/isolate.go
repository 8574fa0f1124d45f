package dirstore

import (
	"fmt"
	"io"
	"io/fs"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"kineshim/backup/store/filestore"
)

// helperVerb is the helper process's only argument.
const helperVerb = "directory-helper"

// isolation is the process-wide helper. It is never replaced while it exists, so a dead mount can't pile
// them up.
var isolation struct {
	mu      sync.Mutex // guards the fields below
	enabled bool
	client  *rpc.Client // nil if no helper is running
}

// Isolate makes all stores do their I/O in a helper process. Call it first in main, with the arguments: in
// the helper, it doesn't return.
//
// A process that has a file open on a dead mount can't exit, or start a program: the child inherits the file,
// and closing it waits for the server.
func Isolate(args []string) {
	if len(args) == 1 && args[0] == helperVerb {
		if serveHelper(os.Stdin) != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
	isolation.mu.Lock()
	defer isolation.mu.Unlock()
	isolation.enabled = true
}

// fileSystem starts the helper if it is needed.
func fileSystem() (_ filestore.FS, err error) {
	isolation.mu.Lock()
	defer isolation.mu.Unlock()
	if !isolation.enabled {
		return local{}, nil
	}
	if isolation.client == nil {
		if isolation.client, err = startHelper(); err != nil {
			return nil, fmt.Errorf("start the process for the directory: %w", err)
		}
	}
	return remote{isolation.client}, nil
}

func startHelper() (*rpc.Client, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "helper"), os.NewFile(uintptr(fds[1]), "parent")
	defer theirs.Close()
	// Not the program's path, which may be a newer version by now. It shares no output, for which others wait.
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{os.Args[0], helperVerb}, Dir: "/", Stdin: theirs}
	if err := cmd.Start(); err != nil {
		ours.Close()
		return nil, err
	}
	client := rpc.NewClient(ours)
	go func() { // exits with the helper
		_ = cmd.Wait() // calls report that it is gone
		isolation.mu.Lock()
		defer isolation.mu.Unlock()
		isolation.client = nil
		client.Close()
	}()
	return client, nil
}

// remote is the helper's file system.
type remote struct{ client *rpc.Client }

// remoteError is an error from the helper.
type remoteError struct {
	text  string
	errno syscall.Errno
}

func (e remoteError) Error() string { return e.text }
func (e remoteError) Unwrap() error { return e.errno }

func (r remote) call(in request) (response, error) {
	var out struct{ R response }
	if err := r.client.Call("FS.Call", struct{ R request }{in}, &out); err != nil {
		return response{}, fmt.Errorf("the process for the directory has failed: %v", err) // not the end of a file
	}
	if out.R.Error != "" {
		return out.R, remoteError{out.R.Error, out.R.Errno}
	}
	return out.R, nil
}

func (r remote) do(in request) error {
	_, err := r.call(in)
	return err
}

func (r remote) Mkdir(path string) error           { return r.do(request{Op: "mkdir", Path: path}) }
func (r remote) Remove(path string) error          { return r.do(request{Op: "remove", Path: path}) }
func (r remote) RemoveDirectory(path string) error { return r.do(request{Op: "rmdir", Path: path}) }
func (r remote) SyncDirectory(path string) error   { return r.do(request{Op: "syncdir", Path: path}) }
func (r remote) Rename(from, to string) error      { return r.do(request{Op: "rename", Path: from, To: to}) }

func (r remote) Chmod(path string, mode fs.FileMode) error {
	return r.do(request{Op: "chmod", Path: path, Mode: mode})
}

func (r remote) Stat(path string) (fs.FileInfo, error) {
	out, err := r.call(request{Op: "stat", Path: path})
	if err != nil {
		return nil, err
	}
	return out.Infos[0], nil
}

func (r remote) ReadDir(path string) (all []fs.FileInfo, err error) {
	out, err := r.call(request{Op: "readdir", Path: path})
	for _, i := range out.Infos {
		all = append(all, i)
	}
	return all, err
}

func (r remote) Open(path string) (io.ReadCloser, error) {
	out, err := r.call(request{Op: "open", Path: path})
	return remoteFile{r, out.File}, err
}

func (r remote) Create(path string) (filestore.File, error) {
	out, err := r.call(request{Op: "create", Path: path})
	return remoteFile{r, out.File}, err
}

type remoteFile struct {
	fs remote
	id int
}

func (f remoteFile) Sync() error  { return f.fs.do(request{Op: "sync", File: f.id}) }
func (f remoteFile) Close() error { return f.fs.do(request{Op: "close", File: f.id}) }

func (f remoteFile) Write(b []byte) (int, error) {
	if err := f.fs.do(request{Op: "write", File: f.id, Data: b}); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (f remoteFile) Read(b []byte) (int, error) {
	out, err := f.fs.call(request{Op: "read", File: f.id, Size: len(b)})
	if err == nil && len(out.Data) < len(b) {
		err = io.EOF
	}
	return copy(b, out.Data), err
}
