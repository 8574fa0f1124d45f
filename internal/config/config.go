// Package config reads the YAML files of data nodes and witnesses. It rejects unknown keys, and
// reports all errors at once.
package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"time"
)

// Node is a data node's configuration file.
type Node struct {
	// Name is this node's name in Members.
	Name string `yaml:"node"`
	// DataDir holds all of the node's data.
	DataDir string `yaml:"data_dir"`
	// ClientListen is where the etcd API is served: to k3s on the same machine and, with ClientTLS,
	// to other machines.
	ClientListen ClientListen `yaml:"client_listen"`
	ClientTLS    ClientTLS    `yaml:"client_tls,omitempty"`
	// AcceptPlainText true allows clients without a certificate, and plain text in ClientListen, on
	// loopback addresses. False refuses both, and lets the cluster issue the certificates that
	// ClientTLS doesn't name. With nil, a server starts only if ClientTLS verifies all clients.
	AcceptPlainText *bool `yaml:"accept_plain_text,omitempty"`
	// Engine serves the etcd API on the primary: EngineNative or EngineKine.
	Engine string `yaml:"engine"`
	// Native configures the native engine.
	Native Native `yaml:"native"`
	// MaxWait limits how long a request waits for a primary, for example during a failover; 0 is
	// DefaultMaxWait.
	MaxWait time.Duration `yaml:"max_wait,omitempty"`
	// ControlSocket is the socket for shimctl; "" is control.sock in DataDir.
	ControlSocket string `yaml:"control_socket"`
	// ControlListen is where operators with a certificate can connect from other machines, host:port;
	// "" disables it.
	ControlListen string `yaml:"control_listen,omitempty"`
	// HTTPListen serves health checks, metrics and the status page; "" disables it.
	HTTPListen string `yaml:"http_listen,omitempty"`
	Page       Page   `yaml:"page,omitempty"`
	// Members are the addresses of the three voters, by name. For missing ones, the enrollment has
	// the addresses; see CompleteMembers.
	Members  map[string]Member `yaml:"members,omitempty"`
	Postgres Postgres          `yaml:"postgres"`
	Timing   Timing            `yaml:"timing"`
	// VIPs are virtual addresses that the primary holds. VIPEtcd serves the etcd API on them.
	VIPs    []VIP   `yaml:"vips,omitempty"`
	VIPEtcd VIPEtcd `yaml:"vip_etcd,omitempty"`
	// APIServer configures the balancer for the Kubernetes API, which runs on both data nodes.
	APIServer APIServer `yaml:"apiserver,omitempty"`
	// CertificateLifetime is the lifetime of the certificates that this node signs; 0 is
	// DefaultCertificateLifetime. They are renewed when a third of it is left.
	CertificateLifetime time.Duration `yaml:"certificate_lifetime,omitempty"`
	// Applications configures access to the primary's PostgreSQL for other applications.
	Applications Applications `yaml:"applications,omitempty"`
	Workloads    Workloads    `yaml:"workloads,omitempty"`
	Limits       Limits       `yaml:"limits,omitempty"`
	Alarms       Alarms       `yaml:"alarms,omitempty"`
	Log          Log          `yaml:"log"`
	Backup       Backup       `yaml:"backup,omitempty"`
	// BackupKeyFile has the servers' key for backups.
	BackupKeyFile string `yaml:"backup_key_file,omitempty"`

	// enrolled means that Members is complete.
	enrolled bool
}

// Member has the addresses of one voter, host:port each. A witness has only Raft.
type Member struct {
	Raft     string `yaml:"raft"`
	Peer     string `yaml:"peer,omitempty"`
	Postgres string `yaml:"postgres,omitempty"`
}

// Witness reports whether the member is a witness.
func (m Member) Witness() bool { return m.Peer == "" && m.Postgres == "" }

// Postgres configures the node's PostgreSQL.
type Postgres struct {
	// BinDir holds postgres, initdb, pg_basebackup and pg_rewind; "" asks pg_config --bindir, then
	// searches the directories that distributions use.
	BinDir string `yaml:"bin_dir,omitempty"`
	// OSUser is the user that runs PostgreSQL if kineshim runs as root; "" is postgres.
	OSUser string `yaml:"os_user,omitempty"`
	// SocketDir holds PostgreSQL's socket; "" is sock in DataDir.
	SocketDir string `yaml:"socket_dir,omitempty"`
	// Settings are added to postgresql.conf.
	Settings map[string]string `yaml:"settings,omitempty"`
	// SlotKeep limits the WAL that is kept for an absent standby, in PostgreSQL's units; "" is 2GB.
	SlotKeep string `yaml:"slot_keep,omitempty"`
}

// Native configures the native engine. Zero values are defaults.
type Native struct {
	// CacheBytes limits the memory for cached values; 0 depends on the machine.
	CacheBytes int64 `yaml:"cache_bytes,omitempty"`
	// MaxRequestBytes and MaxTxnOps are etcd's limits with those names.
	MaxRequestBytes int `yaml:"max_request_bytes,omitempty"`
	MaxTxnOps       int `yaml:"max_txn_ops,omitempty"`
	// AutoCompactionRetention is how long old revisions are kept before the engine compacts them.
	// With 0 it never does, because Kubernetes compacts by itself.
	AutoCompactionRetention time.Duration `yaml:"auto_compaction_retention,omitempty"`
}

// Timing determines how quickly failures are detected. Zero values are defaults.
type Timing struct {
	// HeartbeatTimeout is how long a Raft leader may be silent before it is replaced, and so decides
	// for how long a primary may answer without contact: see raftwitness/election/lease.go. All three
	// voters share the value that the cluster was created with.
	HeartbeatTimeout time.Duration `yaml:"heartbeat_timeout,omitempty"`
	// ReplicationStall is how long commits wait for a silent standby before the primary continues
	// in solo mode.
	ReplicationStall time.Duration `yaml:"replication_stall,omitempty"`
	// WitnessLostAfter is how long the witness may be silent before the cluster record stops
	// relying on it.
	WitnessLostAfter time.Duration `yaml:"witness_lost_after,omitempty"`
	// RestartWait is how long a restarted node waits for the other one, which may have more data,
	// before it serves without it.
	RestartWait time.Duration `yaml:"restart_wait,omitempty"`
}

// Page configures access to the status page from other machines, which requires TLS.
type Page struct {
	// PasswordFile has the password; "": there is none.
	PasswordFile string `yaml:"password_file,omitempty"`
	// CertFile and KeyFile are the page's certificate; "": this machine generates its own.
	CertFile string `yaml:"cert_file,omitempty"`
	KeyFile  string `yaml:"key_file,omitempty"`
}

// Log configures logging to standard error.
type Log struct {
	// Level is debug, info, warn or error; "" is info.
	Level string `yaml:"level,omitempty"`
	// Format is text or json; "" is text.
	Format string `yaml:"format,omitempty"`
}

// Witness is a witness's configuration file.
type Witness struct {
	// Name is the witness's name in all of its clusters.
	Name    string `yaml:"node"`
	DataDir string `yaml:"data_dir"`
	// Listen is the port that all clusters share, host:port.
	Listen string `yaml:"listen"`
	// Members has the addresses of members that have moved since the enrollment. The witness uses only
	// Raft, but accepts a server's whole entry, so that all three files can have the same text.
	Members map[string]Member `yaml:"members,omitempty"`
	// HTTPListen serves health checks, metrics and the status page; "" disables it.
	HTTPListen string `yaml:"http_listen,omitempty"`
	Page       Page   `yaml:"page,omitempty"`
	Alarms     Alarms `yaml:"alarms,omitempty"`
	Log        Log    `yaml:"log"`
}

const (
	// DefaultMaxWait is how long k3s tolerates a failing datastore before it exits.
	DefaultMaxWait          = 10 * time.Second
	DefaultHeartbeatTimeout = 500 * time.Millisecond
	DefaultReplicationStall = time.Second
	DefaultWitnessLostAfter = 10 * time.Second
	DefaultRestartWait      = 20 * time.Second
	DefaultClientListen     = "http://127.0.0.1:2379"
	DefaultCertifiedListen  = "https://127.0.0.1:2379" // with accept_plain_text: false
	DefaultSlotKeep         = "2GB"
	DefaultMaxRequestBytes  = 3 * 1024 * 1024 / 2
	DefaultMaxTxnOps        = 128
	// DefaultCertificateLifetime allows a machine to be switched off for months.
	DefaultCertificateLifetime = 365 * 24 * time.Hour
)

// The values of Node.Engine.
const (
	EngineNative = "native"
	EngineKine   = "kine"
)

// LoadNode reads and validates a data node's file.
func LoadNode(path string) (Node, error) {
	b, err := Read(path)
	if err != nil {
		return Node{}, err
	}
	return ParseNode(path, b)
}

// ParseNode parses and validates the text of a data node's file. Errors name path.
func ParseNode(path string, text []byte) (Node, error) { return parseOnto(Node{}, path, text) }

// parseOnto is ParseNode with n's values for the keys that the text lacks.
func parseOnto(n Node, path string, text []byte) (Node, error) {
	n.Engine = EngineNative
	err := decode(path, text, &n)
	n.setDefaults()
	return n, validateParsed(path, err, n.Validate)
}

// LoadWitness reads and validates a witness's file.
func LoadWitness(path string) (Witness, error) {
	b, err := Read(path)
	if err != nil {
		return Witness{}, err
	}
	return ParseWitness(path, b)
}

// ParseWitness parses and validates the text of a witness's file. Errors name path.
func ParseWitness(path string, text []byte) (Witness, error) {
	var w Witness
	err := decode(path, text, &w)
	removeBlanks(&w.Listen, &w.HTTPListen, &w.Alarms.Mail.Server)
	return w, validateParsed(path, err, w.Validate)
}

func (n *Node) setDefaults() {
	for _, dir := range []*string{&n.DataDir, &n.Postgres.SocketDir} { // a shell completes them with a slash
		if *dir != "" {
			*dir = filepath.Clean(*dir)
		}
	}
	removeBlanks(&n.ControlListen, &n.HTTPListen, &n.APIServer.Listen, &n.Alarms.Mail.Server)
	for name, m := range n.Members {
		removeBlanks(&m.Raft, &m.Peer, &m.Postgres)
		n.Members[name] = m
	}
	if n.ClientListen == nil {
		n.ClientListen = ClientListen{DefaultClientListen}
		if n.refusesPlainText() {
			n.ClientListen = ClientListen{DefaultCertifiedListen}
		}
	}
	if n.ControlSocket == "" {
		n.ControlSocket = filepath.Join(n.DataDir, "control.sock")
	}
	if n.Postgres.SocketDir == "" {
		n.Postgres.SocketDir = filepath.Join(n.DataDir, "sock")
	}
	if n.Postgres.SlotKeep == "" {
		n.Postgres.SlotKeep = DefaultSlotKeep
	}
	setInt(&n.Native.MaxRequestBytes, DefaultMaxRequestBytes)
	setInt(&n.Native.MaxTxnOps, DefaultMaxTxnOps)
	setInt(&n.Limits.MaxConnections, DefaultMaxConnections)
	setDuration(&n.MaxWait, DefaultMaxWait)
	setDuration(&n.CertificateLifetime, DefaultCertificateLifetime)
	setDuration(&n.Timing.HeartbeatTimeout, DefaultHeartbeatTimeout)
	setDuration(&n.Timing.ReplicationStall, DefaultReplicationStall)
	setDuration(&n.Timing.WitnessLostAfter, DefaultWitnessLostAfter)
	setDuration(&n.Timing.RestartWait, DefaultRestartWait)
	n.setAPIServerDefaults()
	n.Applications.setDefaults()
	n.Workloads.setDefaults()
	n.Backup.setDefaults()
	for i := range n.VIPs {
		setDuration(&n.VIPs[i].HookTimeout, DefaultHookTimeout)
	}
}

// removeBlanks strips spaces from addresses such as "pi.lan :2384". They are easy to overlook and
// never valid, and the name would not resolve.
func removeBlanks(addresses ...*string) {
	for _, a := range addresses {
		*a = strings.Join(strings.Fields(*a), "")
	}
}

func setDuration(d *time.Duration, def time.Duration) {
	if *d == 0 {
		*d = def
	}
}

func setInt[N int | int64](n *N, def N) {
	if *n == 0 {
		*n = def
	}
}

// CompleteMembers adds the addresses from the enrollment for members that the file doesn't name,
// and validates the result.
func (n *Node) CompleteMembers(at map[string]Member) error {
	members := maps.Clone(at)
	if members == nil {
		members = map[string]Member{}
	}
	maps.Copy(members, n.Members)
	n.Members, n.enrolled = members, true
	n.setAPIServerDefaults()
	if err := n.Validate(); err != nil {
		return fmt.Errorf("the configuration, combined with the addresses from enrollment, is invalid:\n%w",
			errors.Join(n.unknownMembers(at), err))
	}
	return nil
}

// Self returns the node's own entry in Members.
func (n *Node) Self() Member { return n.Members[n.Name] }

// Other returns the name of the other data node.
func (n *Node) Other() string {
	for name, m := range n.Members {
		if name != n.Name && !m.Witness() {
			return name
		}
	}
	return ""
}

// WitnessName returns the name of the witness.
func (n *Node) WitnessName() string {
	for name, m := range n.Members {
		if m.Witness() {
			return name
		}
	}
	return ""
}
