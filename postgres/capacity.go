package postgres

const (
	// DefaultMaxConnections is max_connections, unless the applications need more.
	DefaultMaxConnections = 200
	// MaxAutomaticConnections limits how far it is raised for them, because it takes shared memory and can't be
	// lowered again. It is enough for 500 of their connections.
	MaxAutomaticConnections = 1070
	// spareConnections are 50 for kineshim's superuser, its engine and sessions that are closing, and 20 for logins.
	spareConnections = 70
	// OwnWALSenders must always be available: the standby uses one, kineshim itself one, a clone two, a check one,
	// and the creation of a slot one.
	OwnWALSenders = 6
)

// NeededConnections returns the max_connections that the applications need. Their limits count twice, because
// sessions whose clients are gone can exist beside new ones.
func NeededConnections(all []Application) int {
	n := spareConnections
	for _, a := range all {
		n += 2 * a.Connections
	}
	return n
}

// ReplicatedDatabases returns how many databases a major upgrade can copy: at least the applications' and kine's.
func ReplicatedDatabases(all []Application) int { return max(4, len(all)+1) }

// With returns the minimums, raised to what the applications need.
func (m Minimums) With(all []Application) Minimums {
	m.MaxConnections = max(m.MaxConnections, min(NeededConnections(all), MaxAutomaticConnections))
	m.MaxWALSenders = max(m.MaxWALSenders, OwnWALSenders+ReplicatedDatabases(all))
	return m
}

// MaxConnections returns the value that the operator's settings result in.
func MaxConnections(settings map[string]string) int {
	if text := settings["max_connections"]; text != "" {
		return ParseInteger(text)
	}
	return DefaultMaxConnections
}

// ShareConnections returns the limit of each user, and of all together, on a server with that max_connections.
// The databases that fit get their own limits, earlier ones first. The others share the rest until a restart.
func ShareConnections(all []Application, maxConnections int) (byUser map[string]int, total int) {
	byUser = map[string]int{}
	capacity := max(0, maxConnections-spareConnections)
	var waiting []Application
	for _, a := range all {
		if 2*(total+a.Connections) > capacity {
			waiting = append(waiting, a)
			continue
		}
		byUser[a.User] += a.Connections
		total += a.Connections
	}
	for i, a := range waiting {
		share := min(a.Connections, max(1, (capacity-total)/(len(waiting)-i)))
		byUser[a.User] += share
		total += share
	}
	return byUser, min(total, capacity)
}
