package applications

// holding is what a database's sessions hold of something that all databases share.
type holding[N int | int64] struct {
	database string
	amount   N
	sessions []int
}

// largestHolding groups the sessions' amounts by database. It ignores sessions that don't use the
// relay, because they can't be closed.
func largestHolding[N int | int64](bySession map[int]N, databaseOf func(pid int) string) (largest holding[N]) {
	all := map[string]holding[N]{}
	for pid, amount := range bySession {
		database := databaseOf(pid)
		if database == "" {
			continue
		}
		h := all[database]
		h = holding[N]{database, h.amount + amount, append(h.sessions, pid)}
		all[database] = h
		if h.amount >= largest.amount {
			largest = h
		}
	}
	return largest
}
