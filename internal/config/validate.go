package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// nameForm allows names that are safe in file names, server IDs and messages.
var nameForm = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)

// fieldErrors collects validation errors, each prefixed with its key.
type fieldErrors []error

func (m *fieldErrors) add(key, format string, args ...any) {
	*m = append(*m, fmt.Errorf("  %s: "+format, append([]any{key}, args...)...))
}

// Validate reports all errors at once.
func (n *Node) Validate() error {
	var m fieldErrors
	m.name("node", n.Name)
	m.dir("data_dir", n.DataDir)
	m.client(n)
	if n.Engine != EngineNative && n.Engine != EngineKine {
		m.add("engine", "unknown engine %q; use native or kine", n.Engine)
	}
	m.native(n.Native)
	m.limits(n.Limits)
	m.maxWait(n.MaxWait)
	if d := n.CertificateLifetime; d < minCertificate || d > maxCertificate {
		m.add("certificate_lifetime", "%v must be between %v and %v", d, minCertificate, maxCertificate)
	}
	m.members(n)
	m.httpListen(n.HTTPListen)
	m.page(n.Page)
	if n.ControlListen != "" {
		m.hostPort("control_listen", n.ControlListen)
	}
	m.vips(n)
	m.apiServer(n.APIServer)
	m.applications(n)
	m.workloads(n)
	m.backup(n)
	m.listeners(n)
	m.timing(n.Timing)
	m.alarms(n.Alarms)
	m.log(n.Log)
	if p := n.ControlSocket; len(p) > maxSocketPath {
		m.add("control_socket", "%q is %d bytes long; the limit for a socket path is %d: use a shorter path",
			p, len(p), maxSocketPath)
	}
	return errors.Join(m...)
}

// maxSocketPath is the size of sockaddr_un.sun_path on Linux, without the terminating NUL.
const maxSocketPath = 107

// memberCount is the number of members in a cluster.
const memberCount = 3

func (m *fieldErrors) members(n *Node) {
	if len(n.Members) == 0 && !n.enrolled {
		return // the enrollment has all addresses
	}
	data, witnesses := 0, 0
	keys := map[string]string{} // by address
	own := func(key, address string) {
		m.hostPort(key, address)
		if _, port, err := net.SplitHostPort(address); err != nil || port == "0" {
			return // hostPort has reported the error
		}
		if other := keys[address]; other != "" {
			m.add(key, "%s is also used by %s: each member needs its own addresses", address, other)
		}
		keys[address] = key
	}
	for _, name := range slices.Sorted(maps.Keys(n.Members)) {
		e := n.Members[name]
		key := "members." + name
		m.name(key, name)
		own(key+".raft", e.Raft)
		if e.Witness() {
			witnesses++
			continue
		}
		data++
		own(key+".peer", e.Peer)
		own(key+".postgres", e.Postgres)
	}
	if len(n.Members) < memberCount && !n.enrolled {
		return // the enrollment has the other addresses
	}
	if data != 2 || witnesses != 1 {
		m.add("members", "%d with peer and postgres, %d with raft only; a cluster is two data nodes and one witness",
			data, witnesses)
	}
	if _, ok := n.Members[n.Name]; !ok {
		m.add("members", "this node, %q, is not listed", n.Name)
	} else if n.Self().Witness() {
		m.add("members", "this node, %q, has no peer and postgres address; a witness runs raftwitness instead", n.Name)
	}
}

// unknownMembers names the cause of a surplus member. It needs an enrollment with all addresses.
func (n *Node) unknownMembers(enrolled map[string]Member) error {
	if len(enrolled) < memberCount {
		return nil
	}

	var m fieldErrors
	for _, name := range slices.Sorted(maps.Keys(n.Members)) {
		if _, ok := enrolled[name]; !ok {
			m.add("members."+name, "%w", UnknownMember(name, slices.Sorted(maps.Keys(enrolled))))
		}
	}
	return errors.Join(m...)
}

// The range of MaxWait. A failover takes at least a few hundred milliseconds, and waiting requests
// use memory.
const (
	minMaxWait = 100 * time.Millisecond
	maxMaxWait = 10 * time.Minute
)

func (m *fieldErrors) maxWait(d time.Duration) {
	if d < minMaxWait || d > maxMaxWait {
		m.add("max_wait", "%v must be between %v and %v", d, minMaxWait, maxMaxWait)
	}
}

// The range of CertificateLifetime. With a shorter lifetime, renewals could be too late on a busy
// machine; with a longer one, a stolen key would be useful for too long.
const minCertificate, maxCertificate = time.Minute, 10 * 365 * 24 * time.Hour

// The range of Timing. Shorter durations would cause failovers on a busy machine.
const (
	minHeartbeat, maxHeartbeat     = 100 * time.Millisecond, 10 * time.Second
	minStall, maxStall             = 200 * time.Millisecond, time.Minute
	minWitnessLost, maxWitnessLost = time.Second, time.Hour
	minRestartWait, maxRestartWait = time.Second, time.Hour
)

func (m *fieldErrors) timing(t Timing) {
	for _, d := range []struct {
		key      string
		v        time.Duration
		from, to time.Duration
	}{
		{"timing.heartbeat_timeout", t.HeartbeatTimeout, minHeartbeat, maxHeartbeat},
		{"timing.replication_stall", t.ReplicationStall, minStall, maxStall},
		{"timing.witness_lost_after", t.WitnessLostAfter, minWitnessLost, maxWitnessLost},
		{"timing.restart_wait", t.RestartWait, minRestartWait, maxRestartWait},
	} {
		if d.v < d.from || d.v > d.to {
			m.add(d.key, "%v must be between %v and %v", d.v, d.from, d.to)
		}
	}
}

// The range of Native. A smaller cache isn't worth its memory, and PostgreSQL accepts no value
// above 1 GB.
const (
	minCache, maxCache     = 8 << 20, 1 << 40
	minRequest, maxRequest = 1 << 10, 256 << 20
	minOps, maxOps         = 1, 100_000
	minRetention           = time.Minute
)

func (m *fieldErrors) native(n Native) {
	for _, v := range []struct {
		key         string
		v, from, to int64
	}{
		{"native.cache_bytes", cmp.Or(n.CacheBytes, minCache), minCache, maxCache},
		{"native.max_request_bytes", int64(n.MaxRequestBytes), minRequest, maxRequest},
		{"native.max_txn_ops", int64(n.MaxTxnOps), minOps, maxOps},
	} {
		if v.v < v.from || v.v > v.to {
			m.add(v.key, "%d must be between %d and %d", v.v, v.from, v.to)
		}
	}
	if d := n.AutoCompactionRetention; d != 0 && d < minRetention {
		m.add("native.auto_compaction_retention", "%v is less than %v; 0 leaves compaction to the clients", d, minRetention)
	}
}

func (m *fieldErrors) log(l Log) {
	if !slices.Contains([]string{"", "debug", "info", "warn", "error"}, l.Level) {
		m.add("log.level", "%q is not debug, info, warn or error", l.Level)
	}
	if !slices.Contains([]string{"", "text", "json"}, l.Format) {
		m.add("log.format", "%q is not text or json", l.Format)
	}
}

// Validate reports all errors at once.
func (w *Witness) Validate() error {
	var m fieldErrors
	m.name("node", w.Name)
	m.dir("data_dir", w.DataDir)
	m.hostPort("listen", w.Listen)
	for _, name := range slices.Sorted(maps.Keys(w.Members)) {
		m.name("members."+name, name)
		m.hostPort("members."+name+".raft", w.Members[name].Raft)
	}
	m.httpListen(w.HTTPListen)
	if (Listener{Address: w.Listen}).excludes(Listener{Address: w.HTTPListen}) {
		m.add("http_listen", "%s conflicts with %s in listen: use another port", w.HTTPListen, w.Listen)
	}
	m.page(w.Page)
	m.alarms(w.Alarms)
	m.log(w.Log)
	return errors.Join(m...)
}

func (m *fieldErrors) name(key, v string) {
	if err := CheckName(v); err != nil {
		m.add(key, "%w", err)
	}
}

// CheckName returns an error if v can't be a node's name.
func CheckName(v string) error {
	if !nameForm.MatchString(v) {
		return fmt.Errorf("%q is not a valid name: use at most 63 lower-case letters, digits, '.' and '-'", v)
	}
	return nil
}

func (m *fieldErrors) dir(key, v string) {
	if !filepath.IsAbs(v) {
		m.add(key, "%q is not an absolute path", v)
	}
}

func (m *fieldErrors) hostPort(key, v string) {
	host, port, err := net.SplitHostPort(v)
	if err != nil {
		remedy := ""
		if i := strings.LastIndexByte(v, ':'); i > 0 && isIPv6(v[:i]) {
			remedy = fmt.Sprintf(": an IPv6 address needs brackets: %q", net.JoinHostPort(v[:i], v[i+1:]))
		}
		m.add(key, "%q is not host:port%s", v, remedy)
		return
	}
	if host == "*" {
		m.add(key, "%q: omit the * to listen on all addresses: %q", v, ":"+port)
	}
	if p, err := strconv.ParseUint(port, 10, 16); err != nil || p == 0 {
		m.add(key, "%q has no port between 1 and 65535", v)
	}
}

func isIPv6(s string) bool {
	a, err := netip.ParseAddr(s)
	return err == nil && a.Is6()
}

func (m *fieldErrors) page(p Page) {
	for key, path := range map[string]string{
		"page.password_file": p.PasswordFile, "page.cert_file": p.CertFile, "page.key_file": p.KeyFile,
	} {
		if path != "" {
			m.dir(key, path)
		}
	}
	if (p.CertFile == "") != (p.KeyFile == "") {
		m.add("page.cert_file", "cert_file and key_file must be set together")
	}
}

func (m *fieldErrors) httpListen(v string) {
	if v != "" {
		m.hostPort("http_listen", v)
	}
}

func loopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
