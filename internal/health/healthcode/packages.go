package healthcode

import "kineshim/internal/health"

const (
	PackageMissing    health.Code = "package_missing"
	ExtensionOutdated health.Code = "extension_outdated"
)

var packageChecks = []Check{
	{Code: PackageMissing, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot},
	{Code: ExtensionOutdated, Scope: Cluster, Impact: health.Notice},
}
