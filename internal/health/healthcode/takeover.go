package healthcode

import (
	"time"

	"kineshim/internal/health"
)

const (
	APIServerUnreachable  health.Code = "api_server_unreachable"
	PortBlocked           health.Code = "port_blocked"
	RouteThroughMember    health.Code = "route_through_member"
	RouteThroughTunnel    health.Code = "route_through_tunnel"
	PowerSwitchTrouble    health.Code = "power_switch_trouble"
	AddonsNotSpread       health.Code = "addons_not_spread"
	PodsNotHeld           health.Code = "pods_not_held"
	SecretsKeyUnshared    health.Code = "secrets_key_unshared"
	K3sOptionsDiffer      health.Code = "k3s_options_differ"
	K3sVersionsDiffer     health.Code = "k3s_versions_differ"
	K3sCannotStart        health.Code = "k3s_cannot_start"
	K3sCertificateExpired health.Code = "k3s_certificate_expired"
	UnitDisabled          health.Code = "unit_disabled"
	RenewalDue            health.Code = "renewal_due"
	ImageMissing          health.Code = "image_missing"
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
	{Code: K3sCertificateExpired, Scope: EachServer, Impact: health.Attention, Alarm: "certificate", Unit: ChecksUnit},
	{Code: APIServerUnreachable, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []health.Code{health.DatastoreUnavailable, health.WritesStalled, KubernetesUnreachable, NodeNotReady}},
	{Code: PortBlocked, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []health.Code{MemberUnreachable, MemberExcluded, NodeNotReady, ListenAddressAbsent}, Mutual: true},
	{Code: RouteThroughMember, Scope: EachMember, Impact: health.Attention, Alarm: "health", Grace: reboot},
	{Code: PowerSwitchTrouble, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot,
		Unit: ChecksUnit, ImpliedBy: []health.Code{MemberUnreachable, MemberExcluded}, Mutual: true},
	{Code: AddonsNotSpread, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: rollingChange,
		Unit: ChecksUnit,
		ImpliedBy: []health.Code{
			MemberUnreachable, MemberExcluded, KubernetesUnreachable, NodeNotReady, NodeUnschedulable, MaintenanceOn,
		},
		Mutual: true},
	{Code: PodsNotHeld, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot, Unit: ChecksUnit,
		ImpliedBy: []health.Code{MemberUnreachable, MemberExcluded, KubernetesUnreachable, NodeNotReady},
		Mutual:    true},
	{Code: SecretsKeyUnshared, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: rollingChange,
		Unit: ChecksUnit},
	{Code: K3sOptionsDiffer, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: rollingChange,
		Unit: ChecksUnit},
	{Code: K3sCannotStart, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: rollingChange,
		Unit: ChecksUnit},
	{Code: UnitDisabled, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: rollingChange,
		Unit: ChecksUnit},
	{Code: RenewalDue, Scope: EachServer, Impact: health.Notice, Alarm: "certificate", Unit: ChecksUnit},
	{Code: K3sVersionsDiffer, Scope: EachServer, Impact: health.Notice, Unit: ChecksUnit},
	{Code: RouteThroughTunnel, Scope: EachMember, Impact: health.Notice},
	{Code: ImageMissing, Scope: EachServer, Impact: health.Notice, Unit: ImagesUnit},
}
