package hostfirewall

import (
	"fmt"
	"os"
	"regexp"
	"strings"
)

var ufwEnabledLine = regexp.MustCompile(`(?mi)^ENABLED=["']?yes`)

// ufwEnabled reads ufw's file, because ufw status needs root, and is translated.
func ufwEnabled() bool {
	if _, err := os.Stat("/usr/sbin/ufw"); err != nil { // a removed package leaves its file behind
		return false
	}
	text, err := os.ReadFile("/etc/ufw/ufw.conf")
	return err == nil && ufwEnabledLine.Match(text)
}

func ufwCommands(r rules) (all []string) {
	for _, port := range r.open {
		all = append(all, fmt.Sprintf("ufw allow %s", port))
	}

	for _, source := range r.sources {
		for _, port := range r.internal {
			number, protocol, _ := strings.Cut(string(port), "/")
			all = append(all, fmt.Sprintf("ufw allow from %s to any port %s proto %s", source, number, protocol))
		}
	}

	for _, source := range r.trusted {
		all = append(all, fmt.Sprintf("ufw allow from %s", source))
	}
	return all
}
