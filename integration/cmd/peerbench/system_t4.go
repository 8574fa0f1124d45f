package main

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7"

	"kineshim/integration/harness/seaweedfs"
	"kineshim/internal/pki"
)

const (
	t4Folder = "t4"
	// t4Lock is the object that names the leader.
	t4Lock = t4Folder + "/leader-lock"
)

var t4Names = []string{"t4-a", "t4-b"}

// t4Pair is upstream's kine with its t4 driver and default settings: two servers and an S3 bucket.
// Like kineshim here, it uses mutual TLS between the servers, and plain text with clients.
type t4Pair struct {
	servers
	dir            string
	s3             *seaweedfs.Server
	clients, peers []string // host:port of each server
}

func startT4(ctx context.Context, dir string) (system, error) {
	addresses, err := freeAddresses(2 * len(t4Names))
	if err != nil {
		return nil, err
	}
	h := &t4Pair{servers: servers{}, dir: dir, clients: addresses[:len(t4Names)], peers: addresses[len(t4Names):]}

	if err := writePeerCertificate(h.certificateFile()); err != nil {
		return nil, fmt.Errorf("create a certificate: %w", err)
	}
	if h.s3, err = seaweedfs.Start(ctx, filepath.Join(dir, "s3")); err != nil {
		return nil, err
	}

	for i := range t4Names {
		if err := h.serve(ctx, i); err != nil {
			return h, err
		}
	}
	return h, nil
}

func (h *t4Pair) certificateFile() string { return filepath.Join(h.dir, "peer.pem") }

// writePeerCertificate writes a key of kineshim's type, and a self-signed certificate for both ends
// of a connection.
func writePeerCertificate(path string) error {
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	keyPEM, err := pki.EncodeKey(key)
	if err != nil {
		return err
	}

	template := &x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 0, 7),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), keyPEM...), 0o600)
}

// serve starts a server, and waits until it responds.
func (h *t4Pair) serve(ctx context.Context, i int) error {
	name, certificate := t4Names[i], h.certificateFile()

	// With static keys, t4 doesn't look for the user's own credentials.
	err := h.start(h.dir, name, "upstream-kine",
		"--endpoint", "t4://"+filepath.Join(h.dir, name)+"?node-id="+name,
		"--listen-address", h.clients[i], "--metrics-bind-address", "0",
		"--peer-bind-address", h.peers[i], "--peer-advertise-address", h.peers[i],
		"--ca-file", certificate, "--cert-file", certificate, "--key-file", certificate,
		"--s3-endpoint", "http://"+h.s3.Address, "--s3-region", "us-east-1",
		"--s3-bucket", seaweedfs.Bucket, "--s3-folder", t4Folder,
		"--s3-access-key", seaweedfs.AccessKey, "--s3-secret-key", h.s3.SecretKey, "--s3-session-token", "")
	if err != nil {
		return err
	}
	return waitServing(ctx, h.clients[i])
}

// leader returns the index of the server that holds the lock. kine's status doesn't name one.
func (h *t4Pair) leader(ctx context.Context) (int, error) {
	object, err := h.s3.Client.GetObject(ctx, seaweedfs.Bucket, t4Lock, minio.GetObjectOptions{})
	if err != nil {
		return 0, err
	}
	defer object.Close()

	var lock struct {
		Node string `json:"node_id"`
	}
	if err := json.NewDecoder(object).Decode(&lock); err != nil {
		return 0, fmt.Errorf("read %s: %w", t4Lock, err)
	}

	i := slices.Index(t4Names, lock.Node)
	if i < 0 {
		return 0, fmt.Errorf("%s names the unknown server %q", t4Lock, lock.Node)
	}
	return i, nil
}

func (h *t4Pair) address(ctx context.Context) (string, error) {
	leader, err := h.leader(ctx)
	return h.clients[leader], err
}

func (h *t4Pair) other(ctx context.Context) (string, func(), error) {
	leader, err := h.leader(ctx)
	return h.clients[1-leader], nil, err
}

func (h *t4Pair) processes() map[string][]int {
	all := h.servers.processes()
	all[objectStore] = []int{h.s3.PID()}
	return all
}

// problem requires a new write to reach the follower, because the leader commits without one that
// is disconnected.
func (h *t4Pair) problem(ctx context.Context) string {
	leader, err := h.leader(ctx)
	if err == nil {
		err = checkReplication(ctx, h.clients[leader], h.clients[1-leader])
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func (h *t4Pair) signalLeader(ctx context.Context, signal syscall.Signal) (restart func() error, _ error) {
	leader, err := h.leader(ctx)
	if err != nil {
		return nil, err
	}
	return h.signal(ctx, t4Names[leader], signal, func() error { return h.serve(ctx, leader) })
}

func (*t4Pair) versions() (string, error) {
	return versionsIn("upstream-kine", "github.com/k3s-io/kine", "github.com/t4db/t4")
}

func (h *t4Pair) close() error { return errors.Join(h.servers.close(), h.s3.Stop()) }
