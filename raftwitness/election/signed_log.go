package election

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// A witness may lead, and then forwards entries that a data node lacks. But it never writes any of
// its own, except Raft's empty ones. So data nodes sign what they send, the witness keeps the
// signatures with the entries, and a data node accepts only what a data node has signed. Someone
// who has stolen a witness's key can keep the others from electing a leader, but not change the
// cluster record or the list of voters.
//
// Entries are signed when they are sent, with the certificate that is current then, which the
// receiver trusts, or it wouldn't be connected. A witness's snapshots have no signature, since it
// creates them itself. So it keeps a long log, and rarely needs to send one.

// Signatures are those of the cluster's data nodes. Implementations must be safe for concurrent use.
type Signatures interface {
	Sign(message []byte) ([]byte, error)
	// Check returns nil if a data node has signed the message.
	Check(message, signature []byte) error
	// Required reports whether all members sign.
	Required() bool
}

// signEntries adds signatures to entries that this data node sends.
func (v *Voter) signEntries(entries []*raft.Log) error {
	if v.cfg.Signatures == nil {
		return nil
	}
	for _, l := range entries {
		if isEmpty(l) {
			continue
		}
		var err error
		if l.Extensions, err = v.cfg.Signatures.Sign(entryMessage(l)); err != nil {
			return fmt.Errorf("sign entry %d of the Raft log: %w", l.Index, err)
		}
	}
	return nil
}

// errConflict means that a leader would overwrite a committed entry.
var errConflict = errors.New("the leader is not a voter of this cluster, or has lost its log")

// checkEntries returns why this data node must not accept the entries.
func (v *Voter) checkEntries(entries []*raft.Log) error {
	if v.cfg.Signatures == nil || len(entries) == 0 {
		return nil
	}
	snapshot := v.raft.lastSnapshot()
	for _, l := range entries {
		term, err := v.raft.termOf(l.Index)
		if l.Index <= snapshot || err == nil && term == l.Term {
			continue // this server has it, and keeps its own
		}
		if err == nil && l.Index <= v.committed() {
			return fmt.Errorf("entry %d of the Raft log is committed here with different content: %w", l.Index, errConflict)
		}
		if isEmpty(l) || !v.cfg.Signatures.Required() {
			continue
		}
		if err := v.cfg.Signatures.Check(entryMessage(l), l.Extensions); err != nil {
			return fmt.Errorf("entry %d of the Raft log is not from a data node: %w", l.Index, err)
		}
	}
	return nil
}

// committed is the last entry that is known to be committed. Raft forgets that in a restart.
func (v *Voter) committed() uint64 {
	if v.cfg.Applied == nil {
		return v.raft.CommitIndex()
	}
	return max(v.raft.CommitIndex(), v.cfg.Applied())
}

// isEmpty reports whether the entry changes nothing. Each new leader writes such entries.
func isEmpty(l *raft.Log) bool { return l.Type == raft.LogNoop || l.Type == raft.LogBarrier }

// The first bytes of a message say what is signed.
const (
	entryMark    = "kineshim: entry of the Raft log\n"
	snapshotMark = "kineshim: snapshot of the Raft log\n"
)

func entryMessage(l *raft.Log) []byte {
	return append(numbers(entryMark, l.Index, l.Term, uint64(l.Type)), l.Data...)
}

func snapshotMessage(req *raft.InstallSnapshotRequest, content []byte) []byte {
	b := numbers(snapshotMark, req.LastLogIndex, req.LastLogTerm, req.ConfigurationIndex, uint64(len(req.Configuration)))
	return append(append(b, req.Configuration...), content...)
}

func numbers(mark string, all ...uint64) []byte {
	b := []byte(mark)
	for _, n := range all {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

// maxSnapshot limits a snapshot: the record's lists are capped, and total about 100 KB.
const maxSnapshot = 16 << 20

func readSnapshot(r io.Reader) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, maxSnapshot+1))
	if err == nil && len(content) > maxSnapshot {
		err = fmt.Errorf("it is larger than %d MiB", maxSnapshot>>20)
	}
	if err != nil {
		return nil, fmt.Errorf("read a snapshot of the Raft log: %w", err)
	}
	return content, nil
}

// InstallSnapshot sends a snapshot, signed if this is a data node. The signature travels in a field
// that Raft reads only in snapshots of protocol versions below 3.
func (v *Voter) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if v.cfg.Signatures == nil {
		return v.NetworkTransport.InstallSnapshot(id, target, req, resp, data)
	}
	content, err := readSnapshot(data)
	if err != nil {
		return err
	}
	signed := *req
	if signed.Peers, err = v.cfg.Signatures.Sign(snapshotMessage(req, content)); err != nil {
		return fmt.Errorf("sign a snapshot of the Raft log: %w", err)
	}
	return v.NetworkTransport.InstallSnapshot(id, target, &signed, resp, bytes.NewReader(content))
}

// checkSnapshot returns why this data node must not accept the offered snapshot. It reads all of
// it, and replaces the request's reader.
func (v *Voter) checkSnapshot(rpc *raft.RPC, req *raft.InstallSnapshotRequest) error {
	if v.cfg.Signatures == nil || !v.cfg.Signatures.Required() {
		return nil
	}
	content, err := readSnapshot(rpc.Reader)
	if err != nil {
		return err
	}
	rpc.Reader = bytes.NewReader(content)
	if err := v.cfg.Signatures.Check(snapshotMessage(req, content), req.Peers); err != nil {
		return fmt.Errorf("the snapshot of the Raft log is not from a data node: %w", err)
	}
	return nil
}
