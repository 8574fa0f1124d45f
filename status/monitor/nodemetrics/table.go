package nodemetrics

import (
	"slices"
	"time"

	"kineshim/status/monitor"
)

// Roles are the label values of kineshim_role.
var Roles = []string{"primary", "standby", "starting", "promoting", "stopping",
	"stopped", "cloning", "rewinding", "absent", "broken"}

// emit writes one sample, with a value for each label.
type emit func(v float64, labels ...string)

// sampled is a metric that is read from a Sample.
type sampled struct {
	monitor.Metric
	read func(*Sample, emit)
}

func gauge(name, help string, read func(*Sample) float64) sampled {
	return sampled{monitor.Metric{Name: name, Type: monitor.Gauge, Help: help}, func(s *Sample, e emit) { e(read(s)) }}
}

func truth(name, help string, read func(*Sample) bool) sampled {
	return gauge(name, help, func(s *Sample) float64 { return monitor.BoolValue(read(s)) })
}

// partly is a metric that doesn't always exist. In that case read emits nothing.
func partly(name string, t monitor.Type, help, source string, read func(*Sample, emit), labels ...string) sampled {
	return sampled{monitor.Metric{Name: name, Type: t, Help: help, Labels: labels, Source: source}, read}
}

// known emits a duration in seconds unless it is negative.
func known(read func(*Sample) time.Duration) func(*Sample, emit) {
	return func(s *Sample, e emit) {
		if d := read(s); d >= 0 {
			e(d.Seconds())
		}
	}
}

var table = append([]sampled{
	// The node.
	partly("kineshim_build_info", monitor.Gauge, "1, with the server's name and version", "",
		func(s *Sample, e emit) { e(1, s.Node, s.Version) }, "node", "version"),
	{monitor.ConditionMetric("kineshim"), func(s *Sample, e emit) { monitor.EmitConditions(s.Report, e) }},
	truth("kineshim_gate_open", "1 if this server answers as the primary; at most one server does",
		func(s *Sample) bool { return s.GateOpen }),
	truth("kineshim_endpoint_ready", "1 if the etcd endpoint here can answer, itself or by asking the primary",
		func(s *Sample) bool { return s.EndpointReady }),
	partly("kineshim_role", monitor.Gauge, "1 for PostgreSQL's current role, 0 for the others", "",
		func(s *Sample, e emit) {
			for _, r := range Roles {
				e(monitor.BoolValue(r == s.Role), r)
			}
		}, "role"),
	gauge("kineshim_decided_seconds",
		"time since the server last decided what to do, which it does twenty times a second",
		func(s *Sample) float64 { return s.Decided.Seconds() }),

	// The cluster record.
	gauge("kineshim_epoch", "epoch of the cluster record: increases with each change of primary; 0: not initialized",
		func(s *Sample) float64 { return float64(s.Epoch) }),
	partly("kineshim_primary_info", monitor.Gauge, "1, with the primary that the cluster record names",
		"once the cluster is initialized", func(s *Sample, e emit) {
			if s.Primary != "" {
				e(1, s.Primary)
			}
		}, "primary"),
	truth("kineshim_armed", "1 if the other server would take over if the primary were lost now",
		func(s *Sample) bool { return s.Armed }),
	partly("kineshim_takeover_blocked", monitor.Gauge,
		"1 if the standby has found that a precondition of a takeover fails: "+
			"`witness_link`, `witness_vote`, `own_vote`, `postgres`, `wal`, `wal_check`, `vip`, `data`, `space`",
		"while the standby is reachable", func(s *Sample, e emit) {
			for need, fails := range s.TakeoverBlocked {
				e(monitor.BoolValue(fails), need)
			}
		}, "need"),
	truth("kineshim_writes_stalled", "1 if writes have been waiting on the primary for seconds without progress",
		func(s *Sample) bool { return s.WritesStalled }),
	truth("kineshim_lost_writes", "1 if this server has saved writes that the cluster lacks; see shimctl lost-writes",
		func(s *Sample) bool { return s.LostWrites }),
	truth("kineshim_paired", "1 if both servers have every acknowledged write, by the cluster record",
		func(s *Sample) bool { return s.Paired }),
	truth("kineshim_paused", "1 if an operator has paused automatic failover", func(s *Sample) bool { return s.Paused }),
	truth("kineshim_synchronous", "1 if every commit waits for the standby, as far as is known here",
		func(s *Sample) bool { return s.Synchronous }),
	partly("kineshim_failovers_total", monitor.Counter,
		"epochs that this server has started as the primary, by cause: `process_ended` and `silence` of the old "+
			"primary, `postgres`: its PostgreSQL did not run or accept writes, `data_unfit`, `switchover`, "+
			"`primary_restart` of the same server, `forced`, `other`",
		"", func(s *Sample, e emit) {
			for cause, n := range s.Failovers {
				e(float64(n), cause)
			}
		}, "cause"),

	// Raft and the lease.
	truth("kineshim_raft_leader", "1 if this server is the Raft leader", func(s *Sample) bool { return s.RaftLeader }),
	truth("kineshim_raft_has_leader", "1 if a Raft leader is known here", func(s *Sample) bool { return s.RaftHasLeader }),
	truth("kineshim_raft_void", "1 if this voter is permanently excluded: "+
		"it was wiped, restored, copied, replaced or given up", func(s *Sample) bool { return s.RaftVoid }),
	gauge("kineshim_raft_term", "Raft's current term", func(s *Sample) float64 { return float64(s.RaftTerm) }),
	gauge("kineshim_raft_commit_index", "last committed entry of the Raft log",
		func(s *Sample) float64 { return float64(s.RaftCommitIndex) }),
	gauge("kineshim_raft_applied_index", "last applied entry of the Raft log",
		func(s *Sample) float64 { return float64(s.RaftApplied) }),
	gauge("kineshim_lease_seconds",
		"how long this server may still serve as the primary without contact to a majority; 0 on a server that does not "+
			"lead. A solo primary needs no lease",
		func(s *Sample) float64 { return s.Lease.Seconds() }),
	partly("kineshim_peer_heard_seconds", monitor.Gauge, "time since the last message from the other server",
		"after the first one", known(func(s *Sample) time.Duration { return s.PeerHeard })),
	partly("kineshim_witness_heard_seconds", monitor.Gauge, "time since the last message from the witness",
		"on the Raft leader", known(func(s *Sample) time.Duration { return s.WitnessHeard })),

	// Replication.
	partly("kineshim_replication_streaming", monitor.Gauge, "1 if WAL flows from the primary to the standby",
		"on a primary and on a standby", func(s *Sample, e emit) {
			if s.Replication != nil {
				e(monitor.BoolValue(s.Replication.Streaming))
			}
		}),
	partly("kineshim_replication_lag_bytes", monitor.Gauge,
		"WAL that is on the primary's disk and not on the standby's", "while the two servers are in contact", func(s *Sample,
			e emit) {
			if s.Replication != nil && s.Replication.LagBytes >= 0 {
				e(s.Replication.LagBytes)
			}
		}),
	partly("kineshim_replication_lag_seconds", monitor.Gauge,
		"how long the standby has been behind the primary's WAL; accurate to about 0.2 s", "while the standby streams",
		func(s *Sample, e emit) {
			if s.Replication != nil && s.Replication.LagSeconds >= 0 {
				e(s.Replication.LagSeconds)
			}
		}),

	// Requests.
	gauge("kineshim_waiting_requests", "clients' requests at this server that wait for a primary",
		func(s *Sample) float64 { return float64(s.Requests.Waiting) }),
	partly("kineshim_unknown_outcomes_total", monitor.Counter, "clients' writes at this server whose outcome is unknown",
		"", func(s *Sample, e emit) { e(float64(s.Requests.UnknownOutcomes)) }),
	partly("kineshim_connections", monitor.Gauge,
		"open connections: `client` of etcd clients, `peer` of the other server, `replication` of its "+
			"PostgreSQL, `applications` to PostgreSQL, `operator` of remote shimctl, `raft` still in the TLS "+
			"handshake at the Raft port",
		"", func(s *Sample, e emit) {
			for listener, c := range s.Connections {
				e(float64(c.Open), listener)
			}
		}, "listener"),
	partly("kineshim_connections_refused_total", monitor.Counter,
		"connections refused because of a limit, in total or for one address",
		"", func(s *Sample, e emit) {
			for listener, c := range s.Connections {
				e(float64(c.Refused), listener)
			}
		}, "listener"),

	// The store.
	ofStore("kineshim_revision", monitor.Gauge, "newest durable revision in this server's replica",
		func(s *Store) float64 { return float64(s.Revision) }),
	ofStore("kineshim_compacted_revision", monitor.Gauge, "revision below which reads are refused; -1: none",
		func(s *Store) float64 { return float64(s.Compacted) }),
	ofStore("kineshim_keys", monitor.Gauge, "keys in the index, with deleted ones until their rows are removed",
		func(s *Store) float64 { return float64(s.Keys) }),
	ofStore("kineshim_key_revisions", monitor.Gauge, "versions of keys in the index",
		func(s *Store) float64 { return float64(s.Revisions) }),
	ofStore("kineshim_cache_bytes", monitor.Gauge, "memory used by the value cache",
		func(s *Store) float64 { return float64(s.CacheBytes) }),
	ofStore("kineshim_cache_hits_total", monitor.Counter,
		"values that were found in the cache, since the replica was loaded",
		func(s *Store) float64 { return float64(s.CacheHits) }),
	ofStore("kineshim_cache_misses_total", monitor.Counter,
		"values that were read from PostgreSQL, since the replica was loaded",
		func(s *Store) float64 { return float64(s.CacheMisses) }),
	ofStore("kineshim_watch_streams", monitor.Gauge, "clients' watch streams at this server",
		func(s *Store) float64 { return float64(s.Streams) }),
	ofStore("kineshim_watchers", monitor.Gauge, "watches in those streams",
		func(s *Store) float64 { return float64(s.Watchers) }),
	ofStore("kineshim_watchers_lagging", monitor.Gauge,
		"watches that are catching up, because they started in the past or their client is slow",
		func(s *Store) float64 { return float64(s.LaggingWatchers) }),
	ofEngine("kineshim_queued_operations", "operations that wait for their turn in the sequencer",
		func(s *Store) float64 { return float64(s.Queued) }),
	ofEngine("kineshim_batches_in_flight", "batches that are sent to PostgreSQL and not durable yet",
		func(s *Store) float64 { return float64(s.InFlight) }),
	ofEngine("kineshim_leases", "etcd leases", func(s *Store) float64 { return float64(s.Leases) }),

	// Virtual addresses and certificates.
	ofVIPs("kineshim_vip_held", monitor.Gauge,
		"1 if this server has the virtual address, or, with `hook_only`, its hook has moved it here",
		func(v VIP) float64 { return monitor.BoolValue(v.Held) }),
	ofVIPs("kineshim_vip_trouble", monitor.Gauge, "1 if there is a problem with it; see shimctl status",
		func(v VIP) float64 { return monitor.BoolValue(v.Trouble) }),
	ofVIPs("kineshim_vip_conflicts_total", monitor.Counter, "how often another host was found to claim it",
		func(v VIP) float64 { return float64(v.Conflicts) }),
	ofVIPs("kineshim_vip_takeovers_total", monitor.Counter, "how often this server has taken it",
		func(v VIP) float64 { return float64(v.Takeovers) }),
	ofVIPs("kineshim_vip_hook_failures_total", monitor.Counter, "runs of its hook that failed",
		func(v VIP) float64 { return float64(v.HookFailures) }),
	ofCertificates("kineshim_certificate_expiry_timestamp_seconds", "expiry of a certificate in use, as Unix time",
		func(c monitor.Certificate) float64 { return float64(c.Ends.Unix()) }),
	ofCertificates("kineshim_certificate_lifetime_seconds", "its lifetime",
		func(c monitor.Certificate) float64 { return c.Lifetime().Seconds() }),

	// PostgreSQL.
	truth("kineshim_postgres_up", "1 if PostgreSQL runs here", func(s *Sample) bool { return s.Postgres.Up }),
	gauge("kineshim_postgres_start_failures", "consecutive failed starts",
		func(s *Sample) float64 { return float64(s.Postgres.StartFailures) }),
	gauge("kineshim_postgres_timeline", "PostgreSQL's timeline: increases with each promotion; 0: not known",
		func(s *Sample) float64 { return float64(s.Postgres.Timeline) }),
	partly("kineshim_postgres_wal_flushed_bytes", monitor.Gauge, "position in the WAL that is on this server's disk",
		"once it is known", func(s *Sample, e emit) {
			if s.Postgres.WALFlushed > 0 {
				e(float64(s.Postgres.WALFlushed))
			}
		}),
	partly("kineshim_postgres_wal_replayed_bytes", monitor.Gauge, "position in the WAL that is replayed",
		"on a standby", func(s *Sample, e emit) {
			if s.Postgres.WALReplayed > 0 {
				e(float64(s.Postgres.WALReplayed))
			}
		}),
	partly("kineshim_postgres_damage_found_total", monitor.Counter,
		"how often damage was found in this server's data: a digest mismatch, a missing row or file, an invalid page "+
			"or an I/O error", "",
		func(s *Sample, e emit) { e(float64(s.Postgres.DamageFound)) }),
	truth("kineshim_postgres_data_damaged",
		"1 if this server's data has known damage, until it is replaced or passes a scrub",
		func(s *Sample) bool { return s.Postgres.Damaged }),
	gauge("kineshim_data_verified_timestamp_seconds",
		"when a scrub last found this server's data intact, as Unix time; 0: not since it was created or cloned",
		func(s *Sample) float64 { return float64(s.Data.VerifiedUnix) }),
	truth("kineshim_data_keys_verified",
		"1 if that scrub compared the keys with their digest; 0 with `engine: kine`, or after writes by an older release",
		func(s *Sample) bool { return s.Data.KeysVerified }),
	truth("kineshim_data_scrub_running", "1 while a scrub reads this server's data",
		func(s *Sample) bool { return s.Data.Scrubbing }),
	gauge("kineshim_data_repaired_timestamp_seconds",
		"when damaged data here was last replaced by a copy of the other server's, as Unix time; 0: never",
		func(s *Sample) float64 { return float64(s.Data.RepairedUnix) }),
	ofPostgres("kineshim_postgres_sessions", monitor.Gauge, "clients' sessions, kineshim's own included",
		func(p *Essentials) float64 { return float64(p.Sessions) }),
	ofPostgres("kineshim_postgres_max_sessions", monitor.Gauge, "PostgreSQL's max_connections",
		func(p *Essentials) float64 { return float64(p.MaxSessions) }),
	ofPostgres("kineshim_postgres_database_bytes", monitor.Gauge, "size of all databases",
		func(p *Essentials) float64 { return float64(p.DatabaseBytes) }),
	ofPostgres("kineshim_postgres_wal_bytes", monitor.Gauge, "size of pg_wal",
		func(p *Essentials) float64 { return float64(p.WALBytes) }),
	partly("kineshim_postgres_slot_wal_bytes", monitor.Gauge, "WAL that is kept for the standby",
		"on a server that has the standby's slot", func(s *Sample, e emit) {
			if p := s.Postgres.Essentials; p != nil && p.SlotWALBytes >= 0 {
				e(float64(p.SlotWALBytes))
			}
		}),
	ofPostgres("kineshim_postgres_xid_age", monitor.Gauge,
		"age in transactions of the oldest row that is not frozen; PostgreSQL refuses writes at about 2.1e9",
		func(p *Essentials) float64 { return float64(p.XIDAge) }),
	ofPostgres("kineshim_postgres_oldest_transaction_seconds", monitor.Gauge, "age of the oldest open transaction",
		func(p *Essentials) float64 { return p.OldestTransactionSeconds }),
	ofPostgres("kineshim_postgres_commits_total", monitor.Counter, "transactions committed",
		func(p *Essentials) float64 { return float64(p.Commits) }),
	ofPostgres("kineshim_postgres_rollbacks_total", monitor.Counter, "transactions rolled back",
		func(p *Essentials) float64 { return float64(p.Rollbacks) }),
	ofPostgres("kineshim_postgres_deadlocks_total", monitor.Counter, "deadlocks",
		func(p *Essentials) float64 { return float64(p.Deadlocks) }),
	ofPostgres("kineshim_postgres_blocks_read_total", monitor.Counter,
		"blocks of 8 KiB that were not in PostgreSQL's buffers",
		func(p *Essentials) float64 { return float64(p.BlocksRead) }),
	ofPostgres("kineshim_postgres_blocks_hit_total", monitor.Counter,
		"blocks of 8 KiB that were found in PostgreSQL's buffers",
		func(p *Essentials) float64 { return float64(p.BlocksHit) }),
	ofPostgres("kineshim_postgres_checksum_failures_total", monitor.Counter,
		"pages with wrong checksums that were read", func(p *Essentials) float64 { return float64(p.ChecksumFailures) }),

	// The disk.
	ofDisk("kineshim_disk_free_bytes", "free space for PostgreSQL on the data's file system",
		func(d *Disk) float64 { return float64(d.FreeBytes) }),
	ofDisk("kineshim_disk_total_bytes", "size of that file system",
		func(d *Disk) float64 { return float64(d.TotalBytes) }),
	ofInodes("kineshim_disk_free_inodes", "free inodes of that file system, one for each new file",
		func(d *Disk) int64 { return d.FreeInodes }),
	ofInodes("kineshim_disk_inodes", "its total number of inodes", func(d *Disk) int64 { return d.Inodes }),
	ofDisk("kineshim_disk_low", "1 if it is nearly full, in bytes or inodes: "+
		"a primary then hands over its role if the other server has free space",
		func(d *Disk) float64 { return monitor.BoolValue(d.Low) }),
	ofDisk("kineshim_disk_failing", "1 if writes fail", func(d *Disk) float64 { return monitor.BoolValue(d.Failing) }),

	// What dashboards, alerts and probes for etcd use most.
	truth("etcd_server_has_leader", "as etcd's: 1 if a primary answers, this server or the other one",
		func(s *Sample) bool { return s.EndpointReady }),
	truth("etcd_server_is_leader", "as etcd's: 1 if this server answers as the primary",
		func(s *Sample) bool { return s.GateOpen }),
	ofPostgres("etcd_mvcc_db_total_size_in_bytes", monitor.Gauge, "as etcd's: size of all databases",
		func(p *Essentials) float64 { return float64(p.DatabaseBytes) }),
	partly("etcd_server_quota_backend_bytes", monitor.Gauge,
		"as etcd's: how large the databases can become on this disk", "polled every 10 s", func(s *Sample, e emit) {
			if s.Postgres.Essentials != nil && s.Disk != nil {
				e(float64(s.Postgres.Essentials.DatabaseBytes + s.Disk.FreeBytes))
			}
		}),
	partly("etcd_server_leader_changes_seen_total", monitor.Counter, "as etcd's: from `kineshim_epoch`", "",
		func(s *Sample, e emit) { e(float64(s.Epoch)) }),
	ofStore("etcd_server_proposals_committed_total", monitor.Counter, "as etcd's: from `kineshim_revision`",
		func(s *Store) float64 { return float64(s.Revision) }),
	ofStore("etcd_server_proposals_applied_total", monitor.Counter, "as etcd's: from `kineshim_revision`",
		func(s *Store) float64 { return float64(s.Revision) }),
	ofEngine("etcd_server_proposals_pending", "as etcd's: from `kineshim_queued_operations`",
		func(s *Store) float64 { return float64(s.Queued) }),
	partly("etcd_server_proposals_failed_total", monitor.Counter, "as etcd's: from `kineshim_unknown_outcomes_total`",
		"", func(s *Sample, e emit) { e(float64(s.Requests.UnknownOutcomes)) }),
	partly("etcd_network_client_grpc_received_bytes_total", monitor.Counter,
		"as etcd's: bytes of messages from clients", "", func(s *Sample, e emit) { e(float64(s.Requests.BytesReceived)) }),
	partly("etcd_network_client_grpc_sent_bytes_total", monitor.Counter, "as etcd's: bytes of messages to clients", "",
		func(s *Sample, e emit) { e(float64(s.Requests.BytesSent)) }),
}, slices.Concat(alarmMetrics(), backupMetrics, applicationMetrics)...)

func alarmMetrics() (all []sampled) {
	for _, m := range monitor.AlarmMetrics("kineshim") {
		all = append(all, sampled{m.Metric, func(s *Sample, e emit) { m.Emit(s.AlarmChannels, e) }})
	}
	return all
}

func ofStore(name string, t monitor.Type, help string, read func(*Store) float64) sampled {
	return partly(name, t, help, "native engine, once the keys are loaded", func(s *Sample, e emit) {
		if s.Store != nil {
			e(read(s.Store))
		}
	})
}

func ofEngine(name, help string, read func(*Store) float64) sampled {
	return partly(name, monitor.Gauge, help, "native engine, on the primary", func(s *Sample, e emit) {
		if s.Store != nil && s.Store.Queued >= 0 {
			e(read(s.Store))
		}
	})
}

func ofVIPs(name string, t monitor.Type, help string, read func(VIP) float64) sampled {
	return partly(name, t, help, "for each of `vips`", func(s *Sample, e emit) {
		for _, v := range s.VIPs {
			e(read(v), v.Address)
		}
	}, "address")
}

func ofCertificates(name, help string, read func(monitor.Certificate) float64) sampled {
	return partly(name, monitor.Gauge, help, "", func(s *Sample, e emit) {
		for name, c := range s.Certificates {
			e(read(c), name)
		}
	}, "certificate")
}

func ofPostgres(name string, t monitor.Type, help string, read func(*Essentials) float64) sampled {
	return partly(name, t, help, "polled every 10 s", func(s *Sample, e emit) {
		if s.Postgres.Essentials != nil {
			e(read(s.Postgres.Essentials))
		}
	})
}

func ofDisk(name, help string, read func(*Disk) float64) sampled {
	return partly(name, monitor.Gauge, help, "after the first check", func(s *Sample, e emit) {
		if s.Disk != nil {
			e(read(s.Disk))
		}
	})
}

func ofInodes(name, help string, read func(*Disk) int64) sampled {
	return partly(name, monitor.Gauge, help, "where the file system counts them", func(s *Sample, e emit) {
		if s.Disk != nil && s.Disk.Inodes > 0 {
			e(float64(read(s.Disk)))
		}
	})
}
