package postgres

import (
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"strconv"

	"kineshim/internal/netio/hostcache"
)

// The fixed names inside the database, which are the same on both nodes and never change.
const (
	// Superuser is the role that kineshim itself uses, over the unix socket only.
	Superuser = "kineshim"
	// ReplicationRole streams WAL, and reads files for pg_rewind.
	ReplicationRole = "kineshim_repl"
	// KineRole owns Database.
	KineRole = "kine"
	// Database holds kine's table.
	Database = "kubernetes"
	// Staging names both the database in which an application's new content is built, and the role
	// that builds it. No application can have this name.
	Staging = "kineshim-staging"
	// Exchanged is that database's name while it takes the place of the application's.
	Exchanged = "kineshim-new"
	// UpgradePublication is the publication through which a major upgrade follows a database.
	UpgradePublication = "kineshim_upgrade"
	// StandbyName is the walreceiver's application_name and the name of its slot.
	StandbyName = "kineshim_standby"
	// SoloName is the application_name under which kineshim acknowledges commits itself.
	SoloName = "kineshim_solo"
	// SynchronousStandbyNames is the value of synchronous_standby_names, which never changes: no
	// commit succeeds unless the standby or kineshim itself is connected and acknowledges it.
	SynchronousStandbyNames = "ANY 1 (" + StandbyName + ", " + SoloName + ")"
)

// IsOwnDatabase reports whether a database is one of kineshim's, which no application can change.
func IsOwnDatabase(name string) bool { return name == "postgres" || name == Database }

// HostPort is a TCP address. Host is an IP address or a name.
type HostPort struct {
	Host string
	Port int
}

// Config describes the PostgreSQL that a Server owns. Paths are absolute.
type Config struct {
	// BinDir contains postgres, initdb, pg_basebackup and so on. "": the installed version that
	// fits DataDir, or the newest.
	BinDir string
	// DataDir is PGDATA. Its siblings with a suffix, such as DataDir+".new", belong to PostgreSQL
	// too; all must be on one file system.
	DataDir string
	// StateDir holds what must survive when DataDir is replaced: configuration, markers, log,
	// diverged WAL.
	StateDir string
	// SocketDir holds PostgreSQL's unix socket; "": StateDir/postgres/run.
	SocketDir string
	// Port is part of the socket's name. PostgreSQL itself doesn't listen on the network: a relay
	// forwards the peer's connections to the socket.
	Port int
	// Peer is the other data node's PostgreSQL.
	Peer HostPort
	// Hosts resolves the peer's name; nil: the system's resolver.
	Hosts   *hostcache.Cache
	Secrets Secrets
	// TLS secures connections to the peer; nil, in tests only: no TLS. SetTLS renews it.
	TLS *TLS
	// OSUser owns the files and runs PostgreSQL, which refuses to run as root. "": "postgres" for
	// root, else the current user.
	OSUser string
	// Private is a directory with the current user's secrets that PostgreSQL's programs don't need.
	// As far as the system supports it, they can't access anything in it except the directories
	// above. "": there is none.
	Private string
	// Settings are added to postgresql.conf, unless ForbiddenSettings lists them.
	Settings map[string]string
	// SlotKeep is max_slot_wal_keep_size, which limits the WAL kept for a disconnected standby; "":
	// 2GB.
	SlotKeep string
	// Applications may connect through the unix socket; EnsureApplication creates them.
	Applications []Application
	// AdmitAllRoles lets any role log in to any database through the unix socket, with its password. A
	// major upgrade needs that for its copy, which also has databases that are no longer configured.
	AdmitAllRoles bool
	// Log may be nil.
	Log *slog.Logger
}

var sizePattern = regexp.MustCompile(`^[1-9][0-9]*(MB|GB|TB)$`)

// CheckSlotKeep returns an error if size is no valid Config.SlotKeep.
func CheckSlotKeep(size string) error {
	if !sizePattern.MatchString(size) {
		return fmt.Errorf(
			"slot_keep %q: not a size such as 2GB; without a limit, WAL for a disconnected standby would fill the disk",
			size)
	}
	return nil
}

// TLS secures connections to the peer, which terminate at the relay in front of its PostgreSQL. The
// certificates are in PEM and are issued by the cluster's CA.
type TLS struct {
	// CA is the CA certificate.
	CA []byte
	// PeerName is the peer's name in its certificate. Addresses prove nothing and may change.
	PeerName string
	// ClientCert and ClientKey are for ReplicationRole.
	ClientCert, ClientKey []byte
}

// PeerHost returns the peer's current host, which changes if it is replaced at another address.
func (c *Config) PeerHost() string {
	host, _, _ := net.SplitHostPort(c.Hosts.Redirected(net.JoinHostPort(c.Peer.Host, strconv.Itoa(c.Peer.Port))))
	return host
}
