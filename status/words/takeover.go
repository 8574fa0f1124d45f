package words

import "kineshim/internal/health/healthcode"

var takeoverWords = table{
	entries:   takeoverEntries,
	sentences: []sentence{},
}

var takeoverEntries = entries{
	healthcode.APIServerUnreachable: {
		Meaning: "A server's Kubernetes API doesn't answer where its load balancer looks for it.",
		Remedy: "Check `systemctl status k3s` there. If k3s has `bind-address` or `https-listen-port`, set " +
			"`apiserver.servers` to match.",
	},
	healthcode.K3sCertificateExpired: {
		Meaning: "One of k3s's own certificates has expired, so that server can't replace pods.",
		Remedy:  "[Renew it](../operate/security.md#certificates-that-you-renew).",
	},
	healthcode.PortBlocked: {
		Meaning: "A firewall blocks a port of the virtual address on one server, but not on the other.",
		Remedy:  "Open the [port](../start/requirements.md#ports) there, also for the other server, which tests it.",
	},
	healthcode.RouteThroughMember: {
		Meaning: "A member reaches another one through the third, whose failure would leave no majority.",
		Remedy:  "Give it a direct route. `ip route get ADDRESS` shows the current one.",
	},
	healthcode.PowerSwitchTrouble: {
		Meaning: "A server can't read the other one's power switch, or that reads off while its server runs.",
		Remedy:  "Check the switch and [its settings](../set-up/fencing.md). `sudo shimctl doctor` reads it again.",
	},
	healthcode.AddonsNotSpread: {
		Meaning: "CoreDNS or Traefik isn't ready on two nodes. That is normal for a few minutes after a reboot.",
		Remedy: "Follow the `do:` line. To accept one replica, give its Deployment the annotation " +
			"`kineshim/single-replica=true`.",
	},
	healthcode.PodsNotHeld: {
		Meaning: "Kubernetes has refused the change that [holds a pod](../reference/moving-pods.md#held-pods). Five " +
			"minutes after its server fails, that pod may run twice, or start without its files.",
		Remedy: "Let your admission policy allow changes to a pod's `tolerationSeconds`.",
	},
	healthcode.SecretsKeyUnshared: {
		Meaning: "The key that encrypts Secrets is on only one disk, or a server lacks `secrets-encryption`.",
		Remedy:  "Follow the `do:` line. Until then, only one server can read Secrets.",
	},
	healthcode.K3sOptionsDiffer: {
		Meaning: "The servers' k3s differ in an option that must be the same on both.",
		Remedy:  "Correct the option that is named, and restart k3s.",
	},
	healthcode.K3sCannotStart: {
		Meaning: "k3s's files are invalid, or don't match the datastore or the machine, so its next start would fail.",
		Remedy:  "Follow the `do:` line before you restart that server.",
	},
	healthcode.UnitDisabled: {
		Meaning: "kineshim or Kubernetes is running, but wouldn't start after a power cut.",
		Remedy:  "Run `sudo systemctl enable` for the unit that is named.",
	},
	healthcode.RenewalDue: {
		Meaning: "A certificate that isn't renewed automatically expires soon. k3s's own last a year.",
		Remedy:  "[Renew it](../operate/security.md#certificates-that-you-renew).",
	},
	healthcode.K3sVersionsDiffer: {
		Meaning: "A server runs an older k3s than the other one.",
		Remedy:  "[Upgrade it](../set-up/k3s.md#upgrade-k3s).",
	},
	healthcode.RouteThroughTunnel: {
		Meaning: "A member reaches another one through a tunnel or a detour, whose other end kineshim can't see.",
		Remedy:  "Make sure that this end isn't the third member, for example as a Tailscale subnet router.",
	},
	healthcode.ImageMissing: {
		Meaning: "A server lacks the image of a pod that could move to it, and can't pull it.",
		Remedy:  "Fix the cause that is named. Until then, that pod needs its registry after a failover.",
	},
}
