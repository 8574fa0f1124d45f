package dirstore

import (
	"errors"
	"io"
	"io/fs"
	"net/rpc"
	"os"
	"sync"
	"syscall"
	"time"

	"kineshim/backup/store/filestore"
)

// request is a call of filestore.FS, or of an open file.
type request struct {
	Op       string
	Path, To string
	Mode     fs.FileMode
	// File identifies an open file. Size limits a read.
	File, Size int
	Offset     int64
	Data       []byte
}

// response has the error as text and number, because callers test for the latter.
type response struct {
	Error string
	Errno syscall.Errno
	File  int
	Data  []byte
	Infos []info
}

// info is an fs.FileInfo that can be encoded.
type info struct {
	Base     string
	Bytes    int64
	Bits     fs.FileMode
	Modified time.Time
}

func (i info) Name() string       { return i.Base }
func (i info) Size() int64        { return i.Bytes }
func (i info) Mode() fs.FileMode  { return i.Bits }
func (i info) ModTime() time.Time { return i.Modified }
func (i info) IsDir() bool        { return i.Bits.IsDir() }
func (i info) Sys() any           { return nil }

// helper runs the calls in the helper process, concurrently.
type helper struct {
	mu    sync.Mutex // guards the fields below
	files map[int]*os.File
	last  int
}

// Call has the form that package rpc requires, with types that it accepts.
func (h *helper) Call(in struct{ R request }, out *struct{ R response }) error {
	if err := h.call(in.R, &out.R); err != nil {
		out.R.Error = err.Error()
		out.R.Errno, _ = errors.AsType[syscall.Errno](err) // 0 if it has none
	}
	return nil
}

func (h *helper) call(in request, out *response) (err error) {
	var (
		fsys  local
		infos []fs.FileInfo
	)
	h.mu.Lock()
	f := h.files[in.File] // a nil file's methods return an error
	if in.Op == "close" {
		delete(h.files, in.File)
	}
	h.mu.Unlock()
	switch in.Op {
	case "stat":
		infos = make([]fs.FileInfo, 1)
		infos[0], err = fsys.Stat(in.Path)
	case "readdir":
		infos, err = fsys.ReadDir(in.Path)
	case "open":
		var opened io.ReadCloser
		if opened, err = fsys.Open(in.Path); err == nil {
			out.File = h.keep(opened.(*os.File))
		}
	case "create":
		var created filestore.File
		if created, err = fsys.Create(in.Path); err == nil {
			out.File = h.keep(created.(*os.File))
		}
	case "mkdir":
		err = fsys.Mkdir(in.Path)
	case "chmod":
		err = fsys.Chmod(in.Path, in.Mode)
	case "rename":
		err = fsys.Rename(in.Path, in.To)
	case "remove":
		err = fsys.Remove(in.Path)
	case "rmdir":
		err = fsys.RemoveDirectory(in.Path)
	case "syncdir":
		err = fsys.SyncDirectory(in.Path)
	case "read":
		out.Data, err = io.ReadAll(io.LimitReader(f, int64(in.Size)))
	case "readat":
		out.Data, err = io.ReadAll(io.NewSectionReader(f, in.Offset, int64(in.Size)))
	case "write":
		_, err = f.Write(in.Data)
	case "sync":
		err = f.Sync()
	case "close":
		err = f.Close()
	default:
		err = errors.New("the helper has no operation " + in.Op)
	}
	if err != nil {
		return err
	}
	for _, i := range infos {
		out.Infos = append(out.Infos, info{i.Name(), i.Size(), i.Mode(), i.ModTime()})
	}
	return nil
}

func (h *helper) keep(f *os.File) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last++
	h.files[h.last] = f
	return h.last
}

// serveHelper returns when the connection is closed, and the calls in progress have returned.
func serveHelper(conn io.ReadWriteCloser) error {
	server := rpc.NewServer()
	if err := server.RegisterName("FS", &helper{files: map[int]*os.File{}}); err != nil {
		return err
	}
	server.ServeConn(conn)
	return nil
}
