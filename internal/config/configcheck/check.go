package configcheck

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/internal/process/service"
)

// SecretsCheck checks the content of the files for alarms and the status page, which are known to be readable.
type SecretsCheck func(config.Alarms, config.Page) Problems

// Node checks a data node's addresses and files. It doesn't use the network; see NodeListeners.
func Node(cfg config.Node, checkSecrets SecretsCheck) (all Problems) {
	for _, l := range cfg.Listeners() {
		all.Add(l.Key, checkHost(l.Address))
	}
	for _, name := range slices.Sorted(maps.Keys(cfg.Members)) {
		m, key := cfg.Members[name], "members."+name
		all.Add(key+".raft", checkHost(m.Raft))
		all.Add(key+".peer", checkHost(m.Peer))
		all.Add(key+".postgres", checkHost(m.Postgres))
	}
	for i, s := range cfg.APIServer.Servers {
		all.Add(fmt.Sprintf("apiserver.servers.%d", i), checkHost(s))
	}
	all.Add("alarms.mail.server", checkHost(cfg.Alarms.Mail.Server))
	for i, v := range cfg.VIPs {
		if p, err := v.Prefix(); err == nil {
			all.Add(fmt.Sprintf("vips.%d.address", i), config.CheckHostAddress(p))
		}
	}
	all.Add("data_dir", checkDir(cfg.DataDir))
	all.Add("control_socket", checkControlSocket(cfg))
	files := checkFiles(cfg.Files())
	if !files.Failed() { // otherwise they would be reported twice
		files.checkTLS("client_tls", cfg.ClientTLS)
		files.checkTLS("applications", cfg.Applications.TLS())
		files = append(files, checkSecrets(cfg.Alarms, cfg.Page)...)
	}
	return append(all, files...)
}

// Witness checks a witness's addresses and files. It doesn't use the network; see WitnessListeners.
func Witness(cfg config.Witness, checkSecrets SecretsCheck) (all Problems) {
	all.Add("listen", checkHost(cfg.Listen))
	all.Add("http_listen", checkHost(cfg.HTTPListen))
	for _, name := range slices.Sorted(maps.Keys(cfg.Members)) {
		all.Add("members."+name+".raft", checkHost(cfg.Members[name].Raft))
	}
	all.Add("alarms.mail.server", checkHost(cfg.Alarms.Mail.Server))
	all.Add("data_dir", checkDir(cfg.DataDir))
	files := checkFiles(cfg.Files())
	if !files.Failed() {
		files = append(files, checkSecrets(cfg.Alarms, cfg.Page)...)
	}
	return append(all, files...)
}

// NodeListeners checks that this machine has the addresses on which the node listens. try is
// TryListen outside of tests.
func NodeListeners(ctx context.Context, cfg config.Node, try func(address string) error) Problems {
	// Apart from the etcd endpoint, listeners wait for their address, so it may be a virtual one.
	all := slices.DeleteFunc(cfg.Listeners(), func(l config.Listener) bool {
		host, _, _ := net.SplitHostPort(l.Address)
		return l.Virtual || l.Key != "client_listen" && slices.ContainsFunc(cfg.VIPs, func(v config.VIP) bool {
			p, err := v.Prefix()
			return err == nil && net.ParseIP(host).Equal(p.Addr().AsSlice())
		})
	})
	return checkListeners(ctx, append(all, cfg.MemberListeners()...), try)
}

// WitnessListeners checks that this machine has the addresses on which the witness listens.
func WitnessListeners(ctx context.Context, cfg config.Witness) Problems {
	return checkListeners(ctx, cfg.Listeners(), TryListen)
}

func checkFiles(files []config.File) (all Problems) {
	for _, f := range files {
		err := checkFile(f)
		if err != nil && strings.HasPrefix(f.Key, "apiserver.") { // k3s creates them after kineshim has started
			all.Warn(f.Key, "%w: until the file can be read, no API server counts as ready, and connections go to "+
				"all of them", err)
			continue
		}
		all.Add(f.Key, err)
		if err == nil && isExposedSecret(f) {
			all.Warn(f.Key, "every user on this machine can read %s: chmod o= %s", f.Path, service.ShellQuote(f.Path))
		}
	}
	return all
}

func (all *Problems) checkTLS(key string, t config.ClientTLS) {
	if !t.Enabled() {
		return
	}
	files := tlsfiles.Files{Cert: t.CertFile, Key: t.KeyFile, CA: t.TrustedCAFile}
	source, err := tlsfiles.Open(files, slog.New(slog.DiscardHandler))
	if err != nil {
		all.Add(key, err)
		return
	}
	for _, w := range source.Warnings() {
		all.Warn(key, "%s", w)
	}
}
