// Package seaweedfs runs SeaweedFS as an S3 server on loopback, for tests and benchmarks.
package seaweedfs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"kineshim/testkit/program"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

const (
	// ProgramEnv names the program weed. scripts/with-backup-servers.sh sets it.
	ProgramEnv = "KINESHIM_WEED"
	// Bucket exists when Start returns.
	Bucket    = "backups"
	AccessKey = "KINESHIMTEST"

	// stepTimeout applies to each step of the start. All take 5 s on an idle machine.
	stepTimeout = 90 * time.Second
	// SeaweedFS is slow to exit, and is killed after stopTimeout.
	stopTimeout = 3 * time.Second
)

// Server is a running SeaweedFS.
type Server struct {
	// Address is the host:port of the S3 API, which serves plain HTTP.
	Address   string
	SecretKey string
	Client    *minio.Client

	child *program.Child
	// sockets are outside the server's directory. No flag moves them, and they remain after a kill.
	sockets []string
}

// Start starts a server with its data in dir, and its output in the file log there.
func Start(ctx context.Context, dir string) (*Server, error) {
	path := os.Getenv(ProgramEnv)
	if path == "" {
		return nil, fmt.Errorf("%s is not set: run this under scripts/with-backup-servers.sh", ProgramEnv)
	}

	s := &Server{SecretKey: rand.Text()}
	args, err := s.configure(dir)
	if err != nil {
		return nil, fmt.Errorf("configure SeaweedFS: %w", err)
	}
	s.Client, err = minio.New(s.Address, &minio.Options{Creds: credentials.NewStaticV4(AccessKey, s.SecretKey, "")})
	if err != nil {
		return nil, err
	}

	cmd := exec.Command(path, args...)
	// The user's own configuration and credentials must not apply.
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "PATH=" + os.Getenv("PATH")}
	if s.child, err = program.StartLogged(cmd, filepath.Join(dir, "log"), nil); err != nil {
		return nil, fmt.Errorf("start SeaweedFS: %w", err)
	}

	if err := s.createBucket(ctx); err != nil {
		return nil, errors.Join(err, s.Stop())
	}
	return s, nil
}

// configure prepares the directory, reserves the ports, and returns the program's arguments.
func (s *Server) configure(dir string) ([]string, error) {
	if err := os.MkdirAll(dir+"/data", 0o755); err != nil {
		return nil, err
	}
	identities := fmt.Sprintf(`{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}],
		"actions": ["Admin", "Read", "Write", "List"]}]}`, AccessKey, s.SecretKey)
	if err := os.WriteFile(dir+"/s3.json", []byte(identities), 0o600); err != nil {
		return nil, err
	}

	args := []string{
		"server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir + "/data", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=64", "-volume.max=50", "-volume.minFreeSpace=100MiB",
		"-s3", "-s3.config=" + dir + "/s3.json",
		"-s3.port.iceberg=0", "-s3.localSocket=" + dir + "/s3.sock", "-filer.localSocket=" + dir + "/filer.sock",
	}
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		httpPort, err := testenv.ReservePort(0)
		if err != nil {
			return nil, err
		}
		grpcPort, err := testenv.ReservePort(0)
		if err != nil {
			return nil, err
		}

		args = append(args, fmt.Sprintf("-%s.port=%d", part, httpPort), fmt.Sprintf("-%s.port.grpc=%d", part, grpcPort))
		s.sockets = append(s.sockets, fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", part, grpcPort))
		if part == "s3" {
			s.Address = fmt.Sprintf("127.0.0.1:%d", httpPort)
		}
	}
	return args, nil
}

func (s *Server) createBucket(ctx context.Context) error {
	err := retry(ctx, "SeaweedFS creates the bucket", func(ctx context.Context) error {
		return s.Client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{})
	})
	if err != nil {
		return err
	}

	// One of a new server's first uploads takes 20 s, longer than tests wait for a backup.
	for _, name := range []string{"warm-up/1", "warm-up/2", "warm-up/3"} {
		err := retry(ctx, "SeaweedFS accepts an upload", func(ctx context.Context) error {
			_, err := s.Client.PutObject(ctx, Bucket, name, strings.NewReader("x"), 1,
				minio.PutObjectOptions{DisableContentSha256: true})
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func retry(ctx context.Context, what string, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	return wait.Until(ctx, what, func() string {
		if err := try(ctx); err != nil {
			return err.Error()
		}
		return ""
	})
}

// PID returns the ID of the server's only process.
func (s *Server) PID() int { return s.child.PID }

// Stop ends the server. Removing its directory is up to the caller.
func (s *Server) Stop() error {
	err := s.child.Stop(stopTimeout)
	for _, socket := range s.sockets {
		err = errors.Join(err, os.RemoveAll(socket))
	}
	return err
}
