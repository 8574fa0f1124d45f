package enroll

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/pki"
	pb "kineshim/proto"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// Lifetimes of operators' certificates.
const (
	DefaultOperatorValidFor = 90 * 24 * time.Hour
	MaxOperatorValidFor     = 10 * 365 * 24 * time.Hour
)

// CreateOperator writes the file that gives an operator access from another machine.
func (o Options) CreateOperator(ctx context.Context, stdout io.Writer) error {
	role, ok := map[string]pki.Role{"look": pki.Viewer, "act": pki.Operator}[o.May]
	if !ok {
		return errors.New("--may is missing: add --may look or --may act")
	}
	if err := config.CheckName(o.Operator); err != nil {
		return err
	}
	cfg, err := o.loadRunning()
	if err != nil {
		return err
	}
	id, err := member.LoadIdentity(cfg.DataDir)
	if err != nil {
		return err
	}
	if err := join.CompleteMembers(&cfg, id); err != nil {
		return err
	}
	nodes, err := controlAddresses(cfg)
	if err != nil {
		return err
	}
	if err := o.checkNotRevoked(ctx, cfg.ControlSocket); err != nil {
		return err
	}
	authority, err := pki.LoadAuthority(member.CertificatesDir(cfg.DataDir))
	if err != nil {
		return err
	}
	out := o.Out
	if out == "" {
		out = o.Operator + ".json"
	}
	if _, err := os.Stat(out); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s exists: remove it, or name another file with --out", out)
	}
	pass, err := authority.IssueOperatorCredentials(pki.ID{Cluster: id.ClusterID, Role: role, Server: o.Operator},
		nodes, o.ValidFor, time.Now())
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(pass, "", "  ")
	if err != nil {
		return err
	}
	if err := fsutil.WriteDurably(out, append(text, '\n'), 0o600); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "%s may %s until %s, with %s:\n\n  shimctl --credentials %s status\n\n"+
		"Anyone with this file can act as %s: copy it over a secure connection. If it is lost: shimctl operator revoke %s\n",
		o.Operator, o.May, time.Now().Add(o.ValidFor).UTC().Format(time.DateOnly), out, out, o.Operator, o.Operator)
	return nil
}

// checkNotRevoked asks the running node whether the operator's name is revoked. If kineshim isn't
// running, this can't be checked now, but the nodes check it when the credentials are used.
func (o Options) checkNotRevoked(ctx context.Context, socket string) error {
	conn, err := dialControl(socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	st, err := pb.NewControlClient(conn).Status(ctx, &pb.StatusRequest{})
	if err == nil && slices.Contains(st.GetRevoked(), o.Operator) {
		return fmt.Errorf("%s is revoked permanently: use another name for the new credentials", o.Operator)
	}
	return nil
}

// controlAddresses returns the addresses at which both data nodes serve remote operators. The port
// is the same, because both have the same control_listen.
func controlAddresses(cfg config.Node) ([]string, error) {
	if cfg.ControlListen == "" {
		return nil, errors.New("control_listen is not set, so operators can't connect from other machines: " +
			"set it on both data nodes, for example control_listen: 0.0.0.0:2382, and run: sudo shimctl maintenance restart")
	}
	_, port, err := net.SplitHostPort(cfg.ControlListen)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, name := range []string{cfg.Name, cfg.Other()} {
		out = append(out, net.JoinHostPort(join.HostOf(cfg.Members[name].Peer), port))
	}
	return out, nil
}
