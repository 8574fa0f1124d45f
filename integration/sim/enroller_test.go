package sim

import (
	"encoding/json"
	"errors"

	"kineshim/enroll/certs"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
)

// addressOf returns a member's address on the simulated network.
func addressOf(name string) string { return name }

// enroller creates enrollment files. Tokens aren't simulated.
type enroller struct {
	id    member.Identity
	certs *certs.Store
}

func (enroller) NewServerID(name string, remote bool) string {
	if remote {
		return member.NewRemoteServerID(name)
	}
	return member.NewServerID(name)
}

func (enroller) Defer(*pb.ReplaceRequest, *pb.ReplaceResponse) error { return errors.ErrUnsupported }

func (e enroller) Enroll(rec *record.Record, q *pb.ReplaceRequest, r *pb.ReplaceResponse) error {
	id, err := e.id.Enrol(rec, q.Node, addressOf)
	if err != nil {
		return err
	}
	file, err := e.certs.Enroll(id, nil)
	if err == nil {
		r.Enrolment, err = json.Marshal(file)
	}
	return err
}
