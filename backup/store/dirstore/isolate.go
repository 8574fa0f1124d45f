package dirstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"kineshim/backup/store/filestore"
	"kineshim/internal/process/service"
)

// helperVerb is the helper process's only argument.
const helperVerb = "directory-helper"

// isolation has the process-wide helpers. One is never replaced while it exists, so a dead mount can't pile
// them up.
var isolation struct {
	mu      sync.Mutex // guards the fields below
	enabled bool
	clients map[string]*rpc.Client // those that are running, by the argument of NewAsOwner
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
	isolation.clients = map[string]*rpc.Client{}
}

// fileSystem starts the helper if it is needed.
func fileSystem(dataDir string) (_ filestore.FS, err error) {
	isolation.mu.Lock()
	defer isolation.mu.Unlock()
	if !isolation.enabled {
		if dataDir != "" {
			return nil, errors.New("this program can't access a directory as another user")
		}
		return local{}, nil
	}
	if isolation.clients[dataDir] == nil {
		if isolation.clients[dataDir], err = startHelper(dataDir); err != nil {
			return nil, fmt.Errorf("start the process for the directory: %w", err)
		}
	}
	return remote{isolation.clients[dataDir]}, nil
}

func startHelper(dataDir string) (*rpc.Client, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "helper"), os.NewFile(uintptr(fds[1]), "parent")
	defer theirs.Close()
	// Not the program's path, which may be a newer version by now. It shares no output, for which others wait.
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{os.Args[0], helperVerb}, Dir: "/", Stdin: theirs}
	if dataDir != "" {
		cmd.Env = []string{} // that user could read root's
		err = service.AsOwner(cmd, dataDir)
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		ours.Close()
		return nil, err
	}
	client := rpc.NewClient(ours)
	go func() { // exits with the helper
		_ = cmd.Wait() // calls report that it is gone
		isolation.mu.Lock()
		defer isolation.mu.Unlock()
		delete(isolation.clients, dataDir)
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

func (r remote) Open(path string) (filestore.Reader, error) {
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

func (f remoteFile) Read(b []byte) (int, error)                 { return f.read("read", b, 0) }
func (f remoteFile) ReadAt(b []byte, offset int64) (int, error) { return f.read("readat", b, offset) }

func (f remoteFile) read(op string, b []byte, offset int64) (int, error) {
	out, err := f.fs.call(request{Op: op, File: f.id, Size: len(b), Offset: offset})
	if err == nil && len(out.Data) < len(b) {
		err = io.EOF
	}
	return copy(b, out.Data), err
}
