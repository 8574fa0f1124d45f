package version

import (
	"fmt"
	"regexp"
)

// Oldest is the oldest release that may run beside this one.
const Oldest = "0.7.0"

// beforeOldest matches what earlier builds report. The first two releases report nothing, "dev" or
// their commit. deploy/packages/preinst.sh has the same test.
var beforeOldest = regexp.MustCompile(`^(|dev|[0-9a-f]{7,40}(-dirty)?|v?0\.[0-6]\..*|0\.7\.0-.*)$`)

// IsTooOld reports whether a member that has reported the version runs one before Oldest. Any other
// text is accepted, or two servers with a packager's own version would refuse each other.
func IsTooOld(reported string) bool { return beforeOldest.MatchString(reported) }

// Describe says for operators that the member runs a version that is too old.
func Describe(member, reported string) string {
	if reported == "" {
		return fmt.Sprintf("%s runs a version before %s", member, Oldest)
	}
	return fmt.Sprintf("%s runs %s, a version before %s", member, reported, Oldest)
}

// Remedy is how a server that is refused for its version rejoins. It must stop first, because the
// package refuses to install beside it.
func Remedy(server string) string {
	return fmt.Sprintf("upgrade %s, which keeps its data. There, run sudo systemctl stop kineshim, install the "+
		"other server's version, and run sudo systemctl start kineshim", server)
}

// CheckServer returns why this server refuses the other one; nil if it accepts its version.
func CheckServer(server, reported string) error {
	if !IsTooOld(reported) {
		return nil
	}
	return fmt.Errorf("%s, which the other server refuses: %s", Describe(server, reported), Remedy(server))
}
