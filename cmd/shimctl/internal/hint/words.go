package hint

import "strings"

// guess leads from words that people know from k3s, kubectl, etcdctl and Patroni to what they need here.
type guess struct {
	// words are separated by spaces.
	words string
	// targets are commands of shimctl, or keys of elsewhere. The least destructive comes first.
	targets []string
}

func to(words string, targets ...string) guess { return guess{words, targets} }

// Guesses returns the targets of each guessed command line, such as "backup create".
func Guesses() map[string][]string {
	all := map[string][]string{}
	for parent, after := range guesses {
		for _, g := range after {
			for word := range strings.FieldsSeq(g.words) {
				all[strings.TrimSpace(parent+" "+word)] = g.targets
			}
		}
	}
	return all
}

// guesses are listed by the command that they follow. The name of a subcommand, such as restore, needs no
// entry: it leads to every command of that name.
var guesses = map[string][]guess{
	"": {
		to("health healthcheck check check-config diagnose troubleshoot debug", "status", "doctor"),
		to("info state overview cluster cluster-info members member nodes servers ls list show top endpoint", "status"),
		to("watch monitor", "status"),
		to("du df size space keys datastore", "status usage"),
		to("metrics grafana monitoring", "k3s prometheus"),
		to("get describe apply delete exec kubectl", kubectl, "status"),
		to("pods apps applications", "workloads"),
		to("log logs journal", journal, "history"),
		to("events incidents", "history"),
		to("codes errors why docs manual man", "explain"),
		to("alert alerts alerting notification notifications", "notify"),
		to("settings configuration configure set edit", "config"),
		to("reload", reload),

		to("init create new bootstrap cluster-init", initCluster),
		to("setup install", initCluster, "k3s install-command", "backup setup"),
		to("server", initCluster, joinServer),
		to("join add enroll enrol agent", joinServer, joinWitness, "node replace"),
		to("token tokens", token, "node replace", "witness replace"),
		to("login credentials user users", operator),
		to("uninstall remove reset cluster-reset destroy", "k3s leave", removePage),

		to("switchover switch failover failback demote stepdown move-leader takeover", "promote"),
		to("leader primary standby", "status", "promote"),
		to("reboot", "maintenance restart"),
		to("start", service, "maintenance end", "node on"),
		to("stop halt poweroff", "maintenance start", "shutdown"),
		to("drain cordon", "maintenance start"),
		to("uncordon undrain", "maintenance end"),
		to("unpause continue", "resume"),
		to("upgrade update updates", "upgrade-check", "maintenance restart", "maintenance window", "postgres upgrade"),
		to("rollback revert downgrade", "backup restore", "config undo", upgradePage),
		to("fence", "node off"),
		to("cert certs certificate rotate", "certificates renew"),

		to("recover recovery", "status", "backup restore", "volumes restore", "lost-writes recover", emergencyPage),
		to("backups", "backup list", "volumes backups"),
		to("etcd-snapshot dump", "snapshot save", "backup now"),
		to("db sql", "database"),
		to("pvc pv storage", "volumes"),
		to("scrub fsck", "verify"),
	},
	"backup": {
		to("create run start save take", "backup now", "backup setup"),
		to("init enable configure add", "backup setup"),
		to("check test", "backup verify"),
		to("undo recover", "backup undelete", "backup restore"),
		to("info health", "backup status"),
	},
	"certificates": {to("check status list", "doctor"), to("rotate rotate-ca", "certificates renew")},
	"database": {
		to("backup dump", "database export", "backup now"),
		to("restore", "backup restore", "database import"),
	},
	"k3s": {
		to("install upgrade update", "k3s install-command"),
		to("status check", "status", "doctor"),
		to("uninstall remove", "k3s leave"),
	},
	"maintenance": {
		to("reboot", "maintenance restart"),
		to("on begin enable", "maintenance start"),
		to("off stop finish disable", "maintenance end"),
		to("status", "status"),
	},
	"node": {
		to("list ls status", "status"),
		to("add join", joinServer, "node replace"),
		to("remove rm delete", "node replace", removePage),
		to("drain cordon", "maintenance start"),
		to("uncordon", "maintenance end"),
		to("restart reboot", "maintenance restart"),
	},
	"operator":  {to("add create", operator)},
	"snapshot":  {to("list ls", "backup list"), to("create take", "snapshot save")},
	"witness":   {to("status", "status"), to("add join", joinWitness, "witness replace")},
	"workloads": {to("list ls status show", "workloads")},
}

// synonyms are the names that a group may have for a verb.
var synonyms = map[string][]string{
	"ls":     {"list", "get"},
	"list":   {"get"},
	"get":    {"list"},
	"show":   {"list", "get"},
	"status": {"list", "get"},
	"add":    {"create"},
	"create": {"add"},
	"new":    {"add", "create"},
	"delete": {"remove", "drop", "unset", "revoke", "discard"},
	"remove": {"drop", "unset", "revoke", "discard"},
	"rm":     {"remove", "drop", "unset", "revoke", "discard"},
	"on":     {"enable"},
	"off":    {"disable"},
}

const (
	initCluster   = "kineshim init --help"
	joinServer    = "kineshim join --help"
	joinWitness   = "raftwitness join --help"
	token         = "kineshim token --help"
	operator      = "kineshim operator --help"
	reload        = "kineshim reload --help"
	journal       = "sudo journalctl -u kineshim -e"
	service       = "systemctl status kineshim"
	kubectl       = "kubectl --help"
	emergencyPage = "docs/recover/emergency.md"
	removePage    = "docs/operate/remove.md"
	upgradePage   = "docs/operate/upgrade.md#roll-back"
)

// elsewhere has the purpose of each target that isn't a command of shimctl.
var elsewhere = map[string]string{
	initCluster:   "create a cluster, on its first server",
	joinServer:    "join a cluster, on its second server",
	joinWitness:   "join a cluster, on its witness",
	token:         "print new tokens for machines that have not joined yet",
	operator:      "write credentials for shimctl on another machine",
	reload:        "make kineshim read its configuration file again",
	journal:       "read this server's log",
	service:       "systemd starts and stops kineshim",
	kubectl:       "work with Kubernetes objects",
	emergencyPage: "what to do if the datastore is unavailable",
	removePage:    "scale down or uninstall",
	upgradePage:   "return to the previous release",
}

// readOnly are the commands that change nothing and need no argument.
var readOnly = []string{
	"status", "history", "doctor", "explain", "version", "upgrade-check", "workloads", "volumes", "volumes list",
	"backup list", "backup status", "config get", "database list", "lost-writes list", "notify list",
}
