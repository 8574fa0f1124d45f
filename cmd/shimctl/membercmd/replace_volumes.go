package membercmd

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"kineshim/internal/health/appstatus"
)

// renderVolumesLeft names the applications whose claims are only on a server that is being replaced,
// and the command that brings them to the other one. canMove means that both servers still work.
func renderVolumesLeft(all appstatus.Applications, server, other string, canMove bool) string {
	isOnlyThere := func(v appstatus.Volume) bool {
		isHostPath := path.IsAbs(v.Name)
		return !isHostPath && slices.Equal(v.On, []string{server})
	}
	var names []string
	for _, a := range all.Rows {
		if slices.ContainsFunc(a.Volumes, isOnlyThere) {
			names = append(names, a.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}

	advice := "If its disk is lost, restore their backups, on %s: sudo shimctl volumes restore --server %s\n"
	if canMove {
		advice = "Before you give up its disk, move them, on %s: sudo shimctl volumes move --server %s\n"
	}
	return fmt.Sprintf("These applications have volumes only on %s: %s\n", server, strings.Join(names, ", ")) +
		fmt.Sprintf(advice, other, server)
}
