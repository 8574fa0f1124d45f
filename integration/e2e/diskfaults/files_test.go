package diskfaults

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// relations selects the rows of pg_class that make up a target.
var relations = map[target]string{
	heap:     "oid = 'kine'::regclass",
	lastRows: "oid = 'kine'::regclass",
	toast:    "oid = (SELECT reltoastrelid FROM pg_class WHERE oid = 'kine'::regclass)",
	index: `oid IN (SELECT indexrelid FROM pg_index JOIN pg_class k ON indrelid IN (k.oid, k.reltoastrelid)
		WHERE k.relname = 'kine')`,
	stateTable: "relname LIKE 'kineshim_state%'",
	leaseTable: "relname LIKE 'kineshim_lease%'",
	catalog: `relname IN ('pg_class', 'pg_attribute', 'pg_index', 'pg_type', 'pg_proc', 'pg_namespace', 'pg_database',
		'pg_authid', 'pg_trigger', 'pg_class_oid_index', 'pg_class_relname_nsp_index',
		'pg_attribute_relid_attnum_index')`,
	shopTable: "relname = 'sold'",
	shopIndex: "relname = 'sold_pkey'",
}

func (t target) database() string {
	if t == shopTable || t == shopIndex {
		return shop
	}
	return kubernetes
}

var (
	walSegment = regexp.MustCompile(`^pgdata/pg_wal/[0-9A-F]{24}$`)
	// pagedFile matches what a standby receives through WAL, and what a restart doesn't rewrite.
	pagedFile = regexp.MustCompile(`^pgdata/(base/|global/\d|pg_xact/|pg_multixact/)`)
	// voterFile matches a member's identity, credentials and Raft state. A witness has them in a
	// directory that is named after the cluster.
	voterFile = regexp.MustCompile(`^(identity\.json|secrets\.json|statement\.key|tls/(ca|member)|raft[/-]|[0-9a-f]{16}/)`)
)

// span is a range of bytes.
type span struct{ from, to int64 }

// candidates has the files of a target, by their paths in the member's data directory, and the parts of
// each that hold live data. Without parts, all bytes that aren't zero count.
type candidates map[string][]span

// listing returns all files in a member's data directory.
func (r *rig) listing(node string) candidates {
	all := candidates{}
	// Files may vanish during the walk.
	_ = fs.WalkDir(os.DirFS(r.DataDir(node)), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && filepath.Join(r.DataDir(node), name) != r.LogPath(node) {
			all[name] = nil
		}
		return nil
	})
	return all
}

// locate returns a target's files, which are the same on both data nodes; nil for those that need a
// listing. It reads the tables, so it must precede the checkpoint.
func (r *rig) locate(primary string, t target) candidates {
	switch t {
	case controlFile:
		return candidates{"pgdata/global/pg_control": nil}
	case commitLog:
		return candidates{"pgdata/pg_xact/0000": nil}
	case shopCommit:
		return candidates{"pgdata/pg_xact/0000": {r.commitUnreadRow(primary)}}
	case anyFile, ownFile, recentWAL:
		return nil
	}
	found := candidates{}
	for _, line := range r.sql(primary, t.database(), "SELECT concat_ws(' ', pg_relation_filepath(oid), relkind, "+
		"oid::regclass) FROM pg_class WHERE "+relations[t]) {
		f := strings.Fields(line)
		file, isIndex, rows := "pgdata/"+f[0], f[1] == "i", f[2]
		if found[file] = nil; isIndex {
			continue
		}
		if t == heap {
			rows += " WHERE name LIKE '" + dataPrefix + "%'"
		} else if t == lastRows {
			rows += " WHERE id = (SELECT max(id) FROM kine)"
		}
		for _, page := range r.numbers(primary, t.database(), "SELECT DISTINCT "+pageOfRow+" FROM "+rows+" ORDER BY 1") {
			found[file] = append(found[file], span{page * pageBytes, (page + 1) * pageBytes})
		}
	}
	return found
}

// commitUnreadRow changes a row, which has no hint bits until it is read. It returns the byte of pg_xact
// with that commit, which it surrounds with transactions that change nothing.
func (r *rig) commitUnreadRow(primary string) span {
	const xidsPerByte = 4
	const newXID = "SELECT pg_current_xact_id()"
	pad := slices.Repeat([]string{newXID}, xidsPerByte)
	r.sql(primary, shop, pad...)
	xid := r.numbers(primary, shop, "WITH changed AS (UPDATE sold SET n = n + 1 WHERE id = 0) "+newXID)[0]
	r.model.sold[0]++
	r.sql(primary, shop, pad...)
	return span{xid / xidsPerByte, xid/xidsPerByte + 1}
}

const pageOfRow = "(ctid::text::point)[0]::bigint"

// walPosition returns the file and the offset at which the primary's WAL ends.
func (r *rig) walPosition(primary string) (file string, offset int64) {
	_, err := fmt.Sscan(r.sql(primary, kubernetes, "SELECT 'pgdata/pg_wal/' || file_name || ' ' || file_offset "+
		"FROM pg_walfile_name_offset(pg_current_wal_insert_lsn())")[0], &file, &offset)
	r.must(err)
	return file, offset
}

// walOf returns the WAL that a function causes, as far as it is in one file.
func (r *rig) walOf(primary string, write func()) candidates {
	first, from := r.walPosition(primary)
	write()
	last, to := r.walPosition(primary)
	if last != first {
		from = 0
	}
	return candidates{last: {{from, to}}}
}

// copyFiles returns the contents of a member's files, except the WAL segments that aren't in use.
func (r *rig) copyFiles(node, primary string) map[string][]byte {
	current, _ := r.walPosition(primary)
	copies := map[string][]byte{}
	for name := range r.listing(node) {
		if name != current && walSegment.MatchString(name) {
			continue
		}
		if b, err := os.ReadFile(filepath.Join(r.DataDir(node), name)); err == nil {
			copies[name] = b
		}
	}
	return copies
}

// choose picks one of the target's files that the plan can damage, or else any file, or else "". It
// picks a directory first, because most files are catalogs that nothing reads.
func (r *rig) choose(rng *rand.Rand, node string, p plan, located candidates, older map[string][]byte) string {
	all := r.listing(node)
	if p.target == ownFile {
		located = maps.Clone(all)
		maps.DeleteFunc(located, func(name string, _ []span) bool { return strings.HasPrefix(name, "pgdata") })
	}
	for _, files := range []candidates{located, all} {
		byDirectory := map[string][]string{}
		for _, name := range slices.Sorted(maps.Keys(files)) {
			if canDamage(filepath.Join(r.DataDir(node), name), p.kind, older[name]) {
				byDirectory[path.Dir(name)] = append(byDirectory[path.Dir(name)], name)
			}
		}
		if len(byDirectory) > 0 {
			return pick(rng, byDirectory[pick(rng, slices.Sorted(maps.Keys(byDirectory)))])
		}
	}
	return ""
}

func canDamage(file string, k kind, older []byte) bool {
	if k != rolledBack {
		info, err := os.Stat(file)
		return err == nil && (info.Size() > 0 || k == deleted)
	}
	if older == nil {
		return false
	}
	now, err := os.ReadFile(file)
	return err == nil && !bytes.Equal(now, older)
}
