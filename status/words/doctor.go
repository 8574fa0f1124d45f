package words

import "kineshim/internal/health/healthcode"

// doctorWords has no sentences: doctor's are beside its checks.
var doctorWords = table{entries: doctorEntries}

var doctorEntries = entries{
	healthcode.CheckIncomplete: {
		Meaning: "A check couldn't finish, so it may have missed a problem.",
		Remedy:  "Fix the cause, and run `sudo shimctl doctor` again.",
	},
	healthcode.ConfigInvalid: {
		Meaning: "The configuration file is missing or wrong.",
		Remedy:  "Correct it, and [validate it](../reference/configuration.md#validation).",
	},
	healthcode.PermissionsWrong: {
		Meaning: "A service can't use a file, or other users can.",
		Remedy:  "Correct its path, owner or mode.",
	},
	healthcode.PlainTextAccess: {
		Meaning: "Clients can connect without TLS, or without a certificate.",
		Remedy: "Secure [etcd clients](../reference/security-model.md#clusters-without-client-certificates) or " +
			"[applications](../set-up/applications.md#encryption).",
	},
	healthcode.NotEnrolled: {
		Meaning: "This server has not joined a cluster, or has lost its identity.",
		Remedy:  "[Join one](../start/quickstart.md#create-the-cluster), or [re-enroll it](../operate/replace.md).",
	},
	healthcode.CertificateInvalid: {
		Meaning: "A certificate or its key is missing or unusable.",
		Remedy:  "Replace your own files. For kineshim's, restart it, or [re-enroll the server](../operate/replace.md).",
	},
	healthcode.AddressConflict: {
		Meaning: "Another device has a member's IP address.",
		Remedy:  "Give it another one, and [reserve the member's](../start/requirements.md#addresses).",
	},
	healthcode.PortUnavailable: {
		Meaning: "kineshim can't open one of its [ports](../start/requirements.md#ports).",
		Remedy:  "Stop the program that has it, or configure another port.",
	},
	healthcode.HandshakeFailed: {
		Meaning: "A member's Raft port is open, but doesn't answer as that member.",
		Remedy:  "Check its address, its log, the clocks and the MTU.",
	},
	healthcode.NetworkSlow: {
		Meaning: "Slow round trips can cause needless or slow failovers.",
		Remedy:  "See the [requirements](../start/requirements.md#network-and-wi-fi).",
	},
	healthcode.DiskSlow: {
		Meaning: "The disk delays every write to the datastore.",
		Remedy:  "Reduce its load, or use a [faster one](../start/requirements.md#disks).",
	},
	healthcode.ClockWrong: {
		Meaning: "A clock isn't synchronized. That matters for certificates and logs, not for failover or data.",
		Remedy:  "[Enable NTP](../operate/security.md#wrong-clocks).",
	},
	healthcode.KineshimNotRunning: {
		Meaning: "kineshim is stopped, keeps failing, or doesn't respond.",
		Remedy:  "Start it, or read `journalctl -u kineshim`.",
	},
	healthcode.KineshimVersionsDiffer: {
		Meaning: "The running version isn't the installed one, or the other server's.",
		Remedy:  "[Complete the upgrade](../operate/upgrade.md#upgrade-kineshim).",
	},
	healthcode.PostgresVersionWrong: {
		Meaning: "PostgreSQL's major version is unsupported, or isn't that of the data or the other server.",
		Remedy: "[Install the same one](../start/requirements.md#the-same-postgresql-on-both-servers), or " +
			"[upgrade](../operate/upgrade.md#postgresql-major-upgrade).",
	},
	healthcode.UnitMisconfigured: {
		Meaning: "A systemd unit is missing, or lacks a setting.",
		Remedy:  "Install it, or [override it](../reference/programs.md#settings-that-need-a-unit-override).",
	},
	healthcode.RebootsUncoordinated: {
		Meaning: "Another program could reboot both servers at once.",
		Remedy:  "Turn that off, and use the [update window](../operate/updates.md#unattended).",
	},
	healthcode.BackupMissing: {
		Meaning: "There is no backup, or it lacks recent changes or configuration files.",
		Remedy:  "[Set it up](../set-up/backup.md#set-up), or run `sudo shimctl backup now`.",
	},
	healthcode.K3sNotMigrated: {
		Meaning: "k3s uses another datastore, or has leftovers of one.",
		Remedy:  "[Complete the migration](../start/migrate.md).",
	},
	healthcode.K3sMisconfigured: {
		Meaning: "k3s's options don't suit two servers.",
		Remedy:  "[Correct them](../set-up/k3s.md), and restart k3s.",
	},
	healthcode.K3sFilesDiffer: {
		Meaning: "k3s's tokens or files don't match the datastore.",
		Remedy:  "Run [`sudo shimctl k3s repair`](snapshots.md#what-repair-does).",
	},
	healthcode.IngressMisconfigured: {
		Meaning: "Traefik could be uninstalled by a failed update, or doesn't see its clients' addresses.",
		Remedy: "Correct its [chart](../set-up/k3s.md#the-same-options-on-both-servers) or " +
			"[Service](../reference/address-recipes.md#keep-the-clients-address).",
	},
	healthcode.PodTrafficBlocked: {
		Meaning: "Pods here can't reach those on the other server.",
		Remedy:  "Check [the firewalls and flannel's interface](#pod-traffic-between-the-servers).",
	},
	healthcode.LonghornMisconfigured: {
		Meaning: "A failure could cost Longhorn's volumes their writes or their availability.",
		Remedy:  "Apply [the settings for two servers](../reference/longhorn.md).",
	},
}
