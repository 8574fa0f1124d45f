package databases

import (
	"fmt"
	"slices"

	pb "kineshim/proto"
)

// checkOwner keeps Create from sharing a login with a namespace unless the operator has named it. Otherwise
// a namespace could ask for a likely name, and read what the operator's application later stores there.
func (s *section) checkOwner(r *pb.CreateDatabaseRequest, user string) error {
	entry := entryOf(s.Databases, r.Name)
	if r.Namespace == nil && entry.HasNamespace() {
		return fmt.Errorf("the database %s belongs to the namespace %s, which has its password: choose another name, "+
			"or add --namespace %[2]s if you mean that database", r.Name, entry.Namespace)
	}
	if entry.Name != "" && r.GetNamespace() == "" { // nobody gains access
		return nil
	}

	for _, d := range s.Databases {
		if d.Name != r.Name && userOf(d) == user && d.Namespace != r.GetNamespace() {
			return fmt.Errorf("the user %s also has the database %s, which has another owner: "+
				"give each its own user, with --user or shimctl config edit", user, d.Name)
		}
	}
	return nil
}

// handOver returns notes about a change of the owner, and makes the request replace the password if the previous
// namespace knows it, or if only its hash is stored.
func (s *section) handOver(r *pb.CreateDatabaseRequest, user string) (notes []string) {
	previous := entryOf(s.Databases, r.Name).Namespace
	if r.Namespace == nil || *r.Namespace == previous {
		return nil
	}
	if *r.Namespace == "" {
		note := "The database no longer belongs to the namespace " + previous + "."
		if !r.NewPassword {
			note += " Its pods can still connect: to end that, repeat this with --new-password."
		}
		return []string{note}
	}

	if previous != "" || !slices.ContainsFunc(s.Databases, ownedBy(user)) {
		r.NewPassword = true
	}
	notes = []string{"The database now belongs to the namespace " + *r.Namespace + "."}
	if previous != "" {
		notes = append(notes, "It has a new password. Sessions from "+previous+" stay open until you stop its pods.")
	}
	if !s.Requests.Allows(*r.Namespace) {
		notes = append(notes, "To let a Secret there ask for it, run shimctl database allow "+*r.Namespace+".")
	}
	return notes
}
