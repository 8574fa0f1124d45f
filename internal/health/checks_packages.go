package health

const PackageMissing Code = "package_missing"

var packageChecks = []Check{
	{Code: PackageMissing, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot,
		Meaning: "A server lacks a locale or an extension, so a database fails while that server is the primary.",
		Remedy:  "Install what is named. After a locale, restart kineshim there."},
}
