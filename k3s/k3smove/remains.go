package k3smove

import "context"

// reportRemains names the data that k3s doesn't take along when it leaves.
func (h *Host) reportRemains(ctx context.Context, j *journal) {
	h.say("\nVolumes stay where they are, but their backups end. To keep the other server's volumes, " +
		"copy their files.")

	const unknown = "Application databases, if any, stay in kineshim, and A PURGE DELETES THEM. " +
		"On a server where kineshim\nis running, dump each with shimctl database export. " +
		"To list them: sudo shimctl database list"
	if h.Datastore == nil {
		h.say(unknown)
		return
	}
	databases, err := h.Datastore.Databases(ctx)
	if err != nil {
		h.say(unknown)
		return
	}
	if len(databases) == 0 {
		return
	}

	h.say("These application databases stay in kineshim, and A PURGE DELETES THEM. Before you uninstall,\n" +
		"stop their applications, and dump them:")
	for _, d := range databases {
		prepare := ""
		if !d.Configured { // its owner can't log in
			prepare = "sudo shimctl database create " + d.Name + " && "
		}
		h.say("  %ssudo shimctl database export %[2]s %[2]s.dump", prepare, d.Name)
	}
	h.say("pg_restore --no-owner --no-acl loads such a dump into another PostgreSQL.")
	if j.StopsKineshim {
		h.say("Leaving stops kineshim here: dump them first, or afterwards on the other server.")
	}
}
