package controlapi

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/pki/grpctls"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/status/members"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// controls accepts every call, and records the operator's name.
type controls struct {
	pb.UnimplementedControlServer
	asked, raised string
}

func (c *controls) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{}, nil
}

func (c *controls) Promote(_ context.Context, r *pb.PromoteRequest) (*pb.PromoteResponse, error) {
	c.asked = r.GetOperator()
	return &pb.PromoteResponse{}, nil
}

func (c *controls) RaiseLevel(_ context.Context, r *pb.RaiseLevelRequest) (*pb.RaiseLevelResponse, error) {
	c.raised = r.GetOperator()
	return &pb.RaiseLevelResponse{}, nil
}

func (c *controls) Replace(_ context.Context, r *pb.ReplaceRequest) (*pb.ReplaceResponse, error) {
	c.asked = r.GetOperator()
	return &pb.ReplaceResponse{Enrolment: []byte("the keys")}, nil
}

func (c *controls) Restore(grpc.ClientStreamingServer[pb.RestoreRequest, pb.RestoreResponse]) error {
	return nil
}

// authorityOf creates a CA and the credentials of a data node.
func authorityOf(t *testing.T) (*pki.Authority, *pki.Credentials, string) {
	t.Helper()
	cluster, dir := member.NewClusterID(), t.TempDir()
	a, err := pki.NewAuthority(cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	id := member.Identity{ClusterID: cluster, Name: "a", ServerID: "a-1", Role: record.Data}
	e, err := id.Enrolment(a, time.Hour)
	if err == nil {
		err = e.Certificates.Save(member.CertificatesDir(dir))
	}
	if err != nil {
		t.Fatal(err)
	}
	c, err := id.LoadCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	return a, c, cluster
}

// startRemoteServer starts a node's server for operators, on which mallory is revoked and oscar's
// revocation can't be checked. as connects a client to it.
func startRemoteServer(t *testing.T, log *slog.Logger) (c *controls, as func(pki.Role, string) pb.ControlClient) {
	t.Helper()
	authority, own, cluster := authorityOf(t)
	server := grpc.NewServer(append(operatorOptions(func(name string) (bool, error) {
		if name == "oscar" {
			return false, errors.New("the disk is broken")
		}
		return name == "mallory", nil
	}, log), grpc.Creds(grpctls.Credentials(own.Server(isOperator))))...)
	c = &controls{}
	pb.RegisterControlServer(server, c)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go server.Serve(ln)
	t.Cleanup(server.Stop)
	return c, func(role pki.Role, name string) pb.ControlClient {
		t.Helper()
		pass, err := authority.IssueOperatorCredentials(pki.ID{Cluster: cluster, Role: role, Server: name},
			nil, time.Hour, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		credentials, err := pass.Credentials()
		if err != nil {
			t.Fatal(err)
		}
		conn, err := grpc.NewClient(ln.Addr().String(),
			grpc.WithTransportCredentials(grpctls.Credentials(credentials.Client(func(pki.ID) error { return nil }))))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return pb.NewControlClient(conn)
	}
}

// Repeated refusals are logged once per method, and then once a minute.
func TestRemoteAccess_RateLimitsRefusalLog(t *testing.T) {
	var log bytes.Buffer
	_, as := startRemoteServer(t, slog.New(slog.NewTextHandler(&log, nil)))
	began, alice := time.Now(), as(pki.Viewer, "alice")
	for range 50 {
		if _, err := alice.Promote(t.Context(), &pb.PromoteRequest{}); status.Code(err) != codes.PermissionDenied {
			t.Fatal(err)
		}
		s, err := alice.Restore(t.Context())
		if err == nil {
			_, err = s.CloseAndRecv()
		}
		if status.Code(err) != codes.PermissionDenied {
			t.Fatal(err)
		}
	}
	most := 2 * (1 + int(time.Since(began)/loglimit.EveryMinute))
	if lines := strings.Count(log.String(), "refused an operator's request"); lines < 2 || lines > most {
		t.Errorf("%d lines, not 2 to %d:\n%s", lines, most, &log)
	}
}

func TestRemoteAccess_ByRole(t *testing.T) {
	c, as := startRemoteServer(t, slog.New(slog.DiscardHandler))
	calls := map[string]func(pb.ControlClient) error{
		"look": func(c pb.ControlClient) error { _, err := c.Status(t.Context(), &pb.StatusRequest{}); return err },
		"act": func(c pb.ControlClient) error {
			_, err := c.Promote(t.Context(), &pb.PromoteRequest{Operator: "root@nowhere"})
			return err
		},
		"finish an upgrade": func(c pb.ControlClient) error {
			_, err := c.RaiseLevel(t.Context(), &pb.RaiseLevelRequest{Operator: "root@nowhere"})
			return err
		},
		"take keys": func(c pb.ControlClient) error { _, err := c.Replace(t.Context(), &pb.ReplaceRequest{}); return err },
		"restore": func(c pb.ControlClient) error {
			s, err := c.Restore(t.Context())
			if err == nil {
				_, err = s.CloseAndRecv()
			}
			return err
		},
	}
	for _, w := range []struct {
		role pki.Role
		call string
		want codes.Code
	}{
		{pki.Viewer, "look", codes.OK}, {pki.Viewer, "act", codes.PermissionDenied},
		{pki.Viewer, "take keys", codes.PermissionDenied}, {pki.Viewer, "restore", codes.PermissionDenied},
		{pki.Operator, "look", codes.OK}, {pki.Operator, "act", codes.OK},
		{pki.Operator, "take keys", codes.PermissionDenied}, {pki.Operator, "restore", codes.PermissionDenied},
		{pki.Viewer, "finish an upgrade", codes.PermissionDenied}, {pki.Operator, "finish an upgrade", codes.OK},
		{pki.Data, "look", codes.Unavailable}, {pki.Witness, "look", codes.Unavailable},
	} {
		if err := calls[w.call](as(w.role, "alice")); status.Code(err) != w.want {
			t.Errorf("%s, %s: %v, want %v", w.role, w.call, err, w.want)
		}
	}
	for name, call := range calls {
		if err := call(as(pki.Operator, "mallory")); status.Code(err) != codes.Unauthenticated ||
			!strings.Contains(err.Error(), "revoked") {
			t.Errorf("revoked, %s: %v", name, err)
		}
		if err := call(as(pki.Operator, "oscar")); status.Code(err) != codes.Unavailable ||
			!strings.Contains(err.Error(), "the disk is broken") {
			t.Errorf("perhaps revoked, %s: %v", name, err)
		}
	}
	if c.asked != "alice (remote)" || c.raised != c.asked {
		t.Errorf("requested by %q and %q", c.asked, c.raised)
	}
}

func TestOperatorCertificate_RefusedAtMemberPorts(t *testing.T) {
	authority, own, cluster := authorityOf(t)
	// A certificate whose name is that of a voter's server ID, but whose role is an operator's.
	pass, err := authority.IssueOperatorCredentials(pki.ID{Cluster: cluster, Role: pki.Operator, Server: "a-1"},
		nil, time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	credentials, err := pass.Credentials()
	if err != nil {
		t.Fatal(err)
	}
	list := members.New(member.Identity{ClusterID: cluster, Name: "a", ServerID: "a-1", Role: record.Data})
	if err := list.IsDataNode(credentials.ID()); err == nil {
		t.Error("the other data node's port takes it")
	}
	var said bytes.Buffer
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := transport.NewListener(ln, slog.New(slog.NewTextHandler(&said, nil)))
	voter := member.Identity{ClusterID: cluster, Name: "a", ServerID: "a-1", Role: record.Data,
		Founder: "a", Promise: time.Second, Peers: []member.Peer{
			{Name: "a", ServerID: "a-1", Role: record.Data, Raft: "127.0.0.1:1"},
			{Name: "b", ServerID: "b-1", Role: record.Data, Raft: "127.0.0.1:2"},
			{Name: "w", ServerID: "w-1", Role: record.Witness, Raft: "127.0.0.1:3"},
		}}
	raft, err := raftwitness.Open(raftwitness.Config{Dir: t.TempDir(), Identity: voter,
		Credentials: own, Listener: l, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- raft.Run(ctx) }()
	dial := func(address string, d time.Duration) (net.Conn, error) { return net.DialTimeout("tcp", address, d) }
	anyServer := func(pki.ID) error { return nil }
	c, err := credentials.DialTLS(dial, anyServer, "kineshim-raft/1")(ln.Addr().String(), 5*time.Second)
	if err == nil { // TLS 1.3: the server refuses after the client is done
		c.SetReadDeadline(time.Now().Add(5 * time.Second))
		_, err = c.Read(make([]byte, 1))
		c.Close()
	}
	cancel()
	<-done
	l.Close()
	if err == nil || !strings.Contains(said.String(), "doesn't vote") {
		t.Errorf("the Raft port: %v; it said %s", err, &said)
	}
}

func TestVerifyOperator_RejectsRevokedAndForeign(t *testing.T) {
	authority, own, cluster := authorityOf(t)
	other, _, _ := authorityOf(t)
	certificate := func(a *pki.Authority, role pki.Role, name string) *x509.Certificate {
		t.Helper()
		pass, err := a.IssueOperatorCredentials(pki.ID{Cluster: cluster, Role: role, Server: name},
			nil, time.Hour, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		for rest := []byte(pass.Certificates.Member); ; {
			var block *pem.Block
			if block, rest = pem.Decode(rest); block.Type == "CERTIFICATE" {
				c, err := x509.ParseCertificate(block.Bytes)
				if err != nil {
					t.Fatal(err)
				}
				return c
			}
		}
	}
	revoked := func(name string) (bool, error) { return name == "mallory", nil }
	for why, c := range map[string]*x509.Certificate{
		"":                      certificate(authority, pki.Viewer, "alice"),
		"are revoked":           certificate(authority, pki.Operator, "mallory"),
		"not from this cluster": certificate(other, pki.Operator, "alice"),
	} {
		if err := VerifyOperator(c, own, revoked); (err == nil) != (why == "") ||
			err != nil && !strings.Contains(err.Error(), why) {
			t.Errorf("%v, want %q", err, why)
		}
	}
}

func TestRemoteAccess_ClassifiesEveryMethod(t *testing.T) {
	service := pb.File_kineshim_proto.Services().ByName("Control")
	for i := range service.Methods().Len() {
		name := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(i).Name())
		if _, ok := remoteAccess[name]; !ok {
			t.Errorf("%s is missing from remoteAccess", name)
		}
	}
}

// reclassify changes a method's entry for one test. The zero access removes it.
func reclassify(t *testing.T, method string, to access) {
	before := remoteAccess[method]
	t.Cleanup(func() { remoteAccess[method] = before })
	delete(remoteAccess, method)
	if to != localOnly {
		remoteAccess[method] = to
	}
}

func TestRemoteAccess_RefusesUnlistedMethod(t *testing.T) {
	reclassify(t, pb.Control_Promote_FullMethodName, localOnly)
	c, as := startRemoteServer(t, slog.New(slog.DiscardHandler))
	_, err := as(pki.Operator, "alice").Promote(t.Context(), &pb.PromoteRequest{})
	if status.Code(err) != codes.PermissionDenied || c.asked != "" {
		t.Errorf("got %v, and the handler saw operator %q", err, c.asked)
	}
}

func TestRemoteAccess_NewMethodGetsAuthenticatedName(t *testing.T) {
	reclassify(t, pb.Control_Replace_FullMethodName, readWrite)
	c, as := startRemoteServer(t, slog.New(slog.DiscardHandler))
	_, err := as(pki.Operator, "alice").Replace(t.Context(), &pb.ReplaceRequest{Operator: "bob"})
	if err != nil || c.asked != "alice (remote)" {
		t.Errorf("got %v, and the handler saw operator %q", err, c.asked)
	}
}

func TestRemoteAccess_RefusesWriteWithoutOperatorField(t *testing.T) {
	reclassify(t, pb.Control_Status_FullMethodName, readWrite)
	_, as := startRemoteServer(t, slog.New(slog.DiscardHandler))
	_, err := as(pki.Operator, "alice").Status(t.Context(), &pb.StatusRequest{})
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("got %v, want PermissionDenied", err)
	}
}
