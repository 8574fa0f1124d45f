package health

const (
	PackageMissing    Code = "package_missing"
	ExtensionOutdated Code = "extension_outdated"
)

var packageChecks = []Check{
	{Code: PackageMissing, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot,
		Meaning: "A server lacks a locale, an extension or PostgreSQL, so a database fails while it is the primary.",
		Remedy:  "Install what is named. After a locale, restart kineshim there."},
	{Code: ExtensionOutdated, Scope: Cluster, Impact: Notice,
		Meaning: "Both servers have a newer version of an extension than a database uses.",
		Remedy:  "[Update it](../operate/upgrade.md#package-updates) with the command in `shimctl status`."},
}
