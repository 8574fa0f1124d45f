package backupconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/backup/hostfiles"
	"kineshim/internal/fsutil"
	pb "kineshim/proto"
)

const (
	copiesFile = "host-files.json"
	// exchangeTimeout is short, because root submits again every minute.
	exchangeTimeout = 3 * time.Second
	submitTimeout   = 10 * time.Second
)

// Copies is the content of a file in the data directory.
type Copies struct {
	// Servers includes the other server, whose files must stay in the backup while it is down.
	Servers hostfiles.Servers `json:"servers"`
	// Unshared is why the other server may lack this server's copy; "" if it has confirmed it.
	Unshared string `json:"unshared,omitempty"`
}

// LoadCopies returns no copies if root has never submitted any.
func LoadCopies(dataDir string) (c Copies, _ error) {
	path := filepath.Join(dataDir, copiesFile)
	text, err := fsutil.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Copies{}, nil
	case err != nil:
		return Copies{}, err
	case json.Unmarshal(text, &c) != nil: // the error could quote a secret
		return Copies{}, fmt.Errorf("%s is not valid JSON", path)
	}
	return c, nil
}

// SubmitHostFiles copies this machine's files to the daemon behind a control socket. An older release
// has no use for them, which is no error.
func SubmitHostFiles(ctx context.Context, conn grpc.ClientConnInterface) (hostfiles.Copy, error) {
	own, err := hostfiles.Collect("/")
	if err != nil {
		return own, fmt.Errorf("copy configuration files for the backup: %w", err)
	}

	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	_, err = pb.NewHostFilesControlClient(conn).Submit(ctx, encode(&own))
	if err != nil {
		return own, fmt.Errorf("submit configuration files for the backup: %s", status.Convert(err).Message())
	}
	return own, nil
}

// HostFiles stores the copies that root and the other server send. It is safe for concurrent use.
type HostFiles struct {
	pb.UnimplementedHostFilesControlServer
	pb.UnimplementedHostFilesPeerServer
	Node, Other, DataDir string
	Peer                 pb.HostFilesPeerClient

	submitting sync.Mutex // keeps submissions in order
	// updating is never held during a call, because both servers may call each other at once.
	updating sync.Mutex
}

// Submit implements HostFilesControl. It succeeds without the other server.
func (h *HostFiles) Submit(ctx context.Context, in *pb.HostFiles) (*pb.SubmitHostFilesResponse, error) {
	own := decode(in)
	if own == nil {
		return nil, errInvalidCopy
	}
	h.submitting.Lock()
	defer h.submitting.Unlock()

	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	response, err := h.Peer.Exchange(ctx, in)

	return &pb.SubmitHostFilesResponse{}, h.update(func(c *Copies) {
		switch {
		case err == nil:
			c.Unshared = ""
		case len(own.Diff(c.Servers[h.Node])) > 0:
			c.Unshared = status.Convert(err).Message()
		}

		c.Servers[h.Node] = *own
		if theirs := decode(response); theirs != nil {
			c.Servers[h.Other] = *theirs
		}
	})
}

// Exchange implements HostFilesPeer.
func (h *HostFiles) Exchange(_ context.Context, in *pb.HostFiles) (*pb.HostFiles, error) {
	theirs := decode(in)
	if theirs == nil {
		return nil, errInvalidCopy
	}

	var own *hostfiles.Copy
	err := h.update(func(c *Copies) {
		c.Servers[h.Other] = *theirs
		if stored, ok := c.Servers[h.Node]; ok {
			own = &stored
		}
	})
	return encode(own), err
}

// update writes to the disk only if something has changed.
func (h *HostFiles) update(change func(*Copies)) error {
	h.updating.Lock()
	defer h.updating.Unlock()

	c, _ := LoadCopies(h.DataDir) // a damaged file is replaced: both servers submit again
	if c.Servers == nil {
		c.Servers = hostfiles.Servers{}
	}
	change(&c)

	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return fsutil.ReplaceIfChanged(filepath.Join(h.DataDir, copiesFile), text, 0o600)
}

var errInvalidCopy = status.Error(codes.InvalidArgument, "the copy of the configuration files is invalid")

func encode(c *hostfiles.Copy) *pb.HostFiles {
	text, err := json.Marshal(c)
	if err != nil {
		panic(err) // strings and bytes can always be encoded
	}
	return &pb.HostFiles{Copy: text}
}

// decode returns nil unless the message has a valid copy.
func decode(m *pb.HostFiles) (c *hostfiles.Copy) {
	if json.Unmarshal(m.GetCopy(), &c) != nil {
		return nil
	}
	return c
}
