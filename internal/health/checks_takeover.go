package health

import "time"

const (
	APIServerUnreachable  Code = "api_server_unreachable"
	PortBlocked           Code = "port_blocked"
	RouteThroughMember    Code = "route_through_member"
	RouteThroughTunnel    Code = "route_through_tunnel"
	PowerSwitchTrouble    Code = "power_switch_trouble"
	AddonsNotSpread       Code = "addons_not_spread"
	PodsNotHeld           Code = "pods_not_held"
	SecretsKeyUnshared    Code = "secrets_key_unshared"
	K3sOptionsDiffer      Code = "k3s_options_differ"
	K3sVersionsDiffer     Code = "k3s_versions_differ"
	K3sCannotStart        Code = "k3s_cannot_start"
	K3sCertificateExpired Code = "k3s_certificate_expired"
	UnitDisabled          Code = "unit_disabled"
	RenewalDue            Code = "renewal_due"
	ImageMissing          Code = "image_missing"
)

// The services that run checks as root. Each has a timer of the same name.
const (
	ChecksUnit = "kineshim-checks"
	ImagesUnit = "kineshim-images"
)

// rollingChange allows for an operator who changes one server after the other.
const rollingChange = 15 * time.Minute

// takeoverChecks are about what applications need from the surviving server, besides the datastore.
var takeoverChecks = []Check{
	{Code: K3sCertificateExpired, Scope: EachServer, Impact: Attention, Alarm: "certificate", Unit: ChecksUnit,
		Meaning: "One of k3s's own certificates has expired, so that server can't replace pods.",
		Remedy:  "[Renew it](../operate/security.md#certificates-that-you-renew)."},
	{Code: APIServerUnreachable, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []Code{DatastoreUnavailable, WritesStalled, KubernetesUnreachable, NodeNotReady},
		Meaning:   "A server's Kubernetes API doesn't answer where its load balancer looks for it.",
		Remedy: "Check `systemctl status k3s` there. If k3s has `bind-address` or `https-listen-port`, set " +
			"`apiserver.servers` to match."},
	{Code: PortBlocked, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []Code{MemberUnreachable, MemberExcluded, NodeNotReady, ListenAddressAbsent}, Mutual: true,
		Meaning: "A firewall blocks a port of the virtual address on one server, but not on the other.",
		Remedy:  "Open the [port](../start/requirements.md#ports) there, also for the other server, which tests it."},
	{Code: RouteThroughMember, Scope: EachMember, Impact: Attention, Alarm: "health", Grace: reboot,
		Meaning: "A member reaches another one through the third, whose failure would leave no majority.",
		Remedy:  "Give it a direct route. `ip route get ADDRESS` shows the current one."},
	{Code: PowerSwitchTrouble, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot, Unit: ChecksUnit,
		ImpliedBy: []Code{MemberUnreachable, MemberExcluded}, Mutual: true,
		Meaning: "A server can't read the other one's power switch, or that reads off while its server runs.",
		Remedy:  "Check the switch and [its settings](../set-up/fencing.md). `sudo shimctl doctor` reads it again."},
	{Code: AddonsNotSpread, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: rollingChange, Unit: ChecksUnit,
		ImpliedBy: []Code{
			MemberUnreachable, MemberExcluded, KubernetesUnreachable, NodeNotReady, NodeUnschedulable, MaintenanceOn,
		},
		Mutual:  true,
		Meaning: "CoreDNS or Traefik isn't ready on two nodes. That is normal for a few minutes after a reboot.",
		Remedy: "Follow the `do:` line. To accept one replica, give its Deployment the annotation " +
			"`kineshim/single-replica=true`."},
	{Code: PodsNotHeld, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot, Unit: ChecksUnit,
		ImpliedBy: []Code{MemberUnreachable, MemberExcluded, KubernetesUnreachable, NodeNotReady},
		Mutual:    true,
		Meaning: "Kubernetes has refused the change that [holds a pod](../reference/moving-pods.md#held-pods). Five " +
			"minutes after its server fails, that pod may run twice, or start without its files.",
		Remedy: "Let your admission policy allow changes to a pod's `tolerationSeconds`."},
	{Code: SecretsKeyUnshared, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: rollingChange,
		Unit:    ChecksUnit,
		Meaning: "The key that encrypts Secrets is on only one disk, or a server lacks `secrets-encryption`.",
		Remedy:  "Follow the `do:` line. Until then, only one server can read Secrets."},
	{Code: K3sOptionsDiffer, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: rollingChange, Unit: ChecksUnit,
		Meaning: "The servers' k3s differ in an option that must be the same on both.",
		Remedy:  "Correct the option that is named, and restart k3s."},
	{Code: K3sCannotStart, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: rollingChange, Unit: ChecksUnit,
		Meaning: "k3s's files are invalid, or don't match the datastore or the machine, so its next start would fail.",
		Remedy:  "Follow the `do:` line before you restart that server."},
	{Code: UnitDisabled, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: rollingChange, Unit: ChecksUnit,
		Meaning: "kineshim or Kubernetes is running, but wouldn't start after a power cut.",
		Remedy:  "Run `sudo systemctl enable` for the unit that is named."},
	{Code: RenewalDue, Scope: EachServer, Impact: Notice, Alarm: "certificate", Unit: ChecksUnit,
		Meaning: "A certificate that isn't renewed automatically expires soon. k3s's own last a year.",
		Remedy:  "[Renew it](../operate/security.md#certificates-that-you-renew)."},
	{Code: K3sVersionsDiffer, Scope: EachServer, Impact: Notice, Unit: ChecksUnit,
		Meaning: "A server runs an older k3s than the other one.",
		Remedy:  "[Upgrade it](../set-up/k3s.md#upgrade-k3s)."},
	{Code: RouteThroughTunnel, Scope: EachMember, Impact: Notice,
		Meaning: "A member reaches another one through a tunnel or a detour, whose other end kineshim can't see.",
		Remedy:  "Make sure that this end isn't the third member, for example as a Tailscale subnet router."},
	{Code: ImageMissing, Scope: EachServer, Impact: Notice, Unit: ImagesUnit,
		Meaning: "A server lacks the image of a pod that could move to it, and can't pull it.",
		Remedy:  "Fix the cause that is named. Until then, that pod needs its registry after a failover."},
}
