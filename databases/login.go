package databases

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"

	"kineshim/internal/config"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// Login implements Databases.
func (p *Primary) Login(_ context.Context, r *pb.DatabaseRequest) (*pb.DatabaseLogin, error) {
	cfg := p.Current()
	entry, err := p.entry(cfg, r.Name)
	if err != nil {
		return nil, err
	}
	password, err := entry.ReadPassword()
	if err != nil {
		return nil, fmt.Errorf("read the password: %w", err)
	}
	login := &pb.DatabaseLogin{
		Name: r.Name, User: entry.User, AllowBulkLoad: entry.AllowBulkLoad, DumpEveryNs: int64(entry.DumpEvery),
		Tls: cfg.Applications.TLS().Enabled(), AutomaticTls: cfg.Applications.AutomaticTLS(),
	}
	if !postgres.IsVerifier(password) {
		login.Password = []byte(password)
	}
	return login, setAddress(login, cfg)
}

// entry returns a database's entry, or for a copy, its original's.
func (p *Primary) entry(cfg config.Node, name string) (config.Application, error) {
	if !p.Data.IsPrimary() {
		return config.Application{}, errNoPrimary
	}
	i := slices.IndexFunc(cfg.Applications.Databases, namedOrCopiedAs(name))
	if i < 0 {
		return config.Application{}, fmt.Errorf("database %q is not configured: add it with shimctl database create", name)
	}
	return cfg.Applications.Databases[i], nil
}

// setAddress prefers a virtual address to the primary's own.
func setAddress(login *pb.DatabaseLogin, cfg config.Node) (err error) {
	login.Port = strconv.Itoa(cfg.Applications.Port)
	if cfg.Applications.Port == 0 {
		if login.Host, login.Port, err = net.SplitHostPort(cfg.Applications.Listen[0]); err != nil {
			return err
		}
	}
	anyHost := login.Host == "" || net.ParseIP(login.Host).IsUnspecified()
	if anyHost && len(cfg.VIPs) > 0 {
		prefix, err := cfg.VIPs[0].Prefix()
		login.Host = prefix.Addr().String()
		return err
	}
	if anyHost {
		login.Host, _, err = net.SplitHostPort(cfg.Self().Peer)
	}
	login.Notes = append(login.Notes, "This address works only while "+cfg.Name+" is the primary. "+
		"For one that fails over, set vips and applications.port.")
	return err
}
