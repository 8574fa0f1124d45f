// Package auth is etcd's access control as a value: users, roles, their permissions, and which
// request needs which permission. It is pure: the owner of a State persists it in order with the
// data, and consults it before acting for a caller.
//
// Responses and errors match etcd 3.7.4 (server/auth, server/etcdserver/apply), with two
// exceptions. A watch on an open-ended range needs permission for all its keys, while etcd checks
// only the first. A password for a passwordless user gets the same error as a wrong password, while
// etcd reveals the difference in an error without a code.
package auth

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// root is the name of the user and the role that have all permissions.
const root = "root"

// State is the complete access control at one auth revision. It is immutable: changes return a new
// State. The zero State is invalid; see New.
type State struct {
	enabled  bool
	revision uint64
	// version increases with every change, even those without an auth revision in etcd.
	version uint64
	users   map[string]user
	roles   map[string]*authpb.Role
	// key signs the tokens. It is replaced whenever access control is enabled.
	key []byte
}

// user is a user with the combined permissions of its roles.
type user struct {
	*authpb.User
	// since is the earliest auth revision at which the user's tokens are valid.
	since       uint64
	read, write []interval
}

// New returns the access control of a new store: no users, no roles, disabled, at etcd's first auth
// revision.
func New() *State {
	return &State{revision: 1, users: map[string]user{}, roles: map[string]*authpb.Role{}}
}

// Enabled reports whether callers need permission.
func (s *State) Enabled() bool { return s.enabled }

// Revision increases with every change of users, roles and permissions, and when access control is
// disabled.
func (s *State) Revision() uint64 { return s.revision }

// Version increases with every change. A State with a higher one is newer.
func (s *State) Version() uint64 { return s.version }

// stored is a State's durable form.
type stored struct {
	Version  uint64       `json:"version"`
	Enabled  bool         `json:"enabled"`
	Revision uint64       `json:"revision"`
	Key      []byte       `json:"key,omitempty"`
	Users    []storedUser `json:"users,omitempty"`
	Roles    [][]byte     `json:"roles,omitempty"` // authpb.Role
}

type storedUser struct {
	User  []byte `json:"user"` // authpb.User
	Since uint64 `json:"since"`
}

// Marshal encodes a State for Unmarshal, in this or a later version. The result contains password
// hashes and the token signing key.
func (s *State) Marshal() ([]byte, error) {
	out := stored{Version: s.version, Enabled: s.enabled, Revision: s.revision, Key: s.key}
	for _, name := range s.userNames() {
		b, err := proto.Marshal(s.users[name].User)
		if err != nil {
			return nil, fmt.Errorf("user %q: %w", name, err)
		}
		out.Users = append(out.Users, storedUser{User: b, Since: s.users[name].since})
	}
	for _, name := range s.roleNames() {
		b, err := proto.Marshal(s.roles[name])
		if err != nil {
			return nil, fmt.Errorf("role %q: %w", name, err)
		}
		out.Roles = append(out.Roles, b)
	}
	return json.Marshal(out)
}

// Unmarshal decodes the result of Marshal.
func Unmarshal(b []byte) (*State, error) {
	var in stored
	if err := json.Unmarshal(b, &in); err != nil {
		return nil, fmt.Errorf("read users and roles: %w", err)
	}
	s := New()
	s.version, s.enabled, s.revision, s.key = in.Version, in.Enabled, in.Revision, in.Key
	for _, b := range in.Roles {
		r := new(authpb.Role)
		if err := proto.Unmarshal(b, r); err != nil {
			return nil, fmt.Errorf("decode role: %w", err)
		}
		s.roles[string(r.Name)] = r
	}
	for _, su := range in.Users {
		u := new(authpb.User)
		if err := proto.Unmarshal(su.User, u); err != nil {
			return nil, fmt.Errorf("decode user: %w", err)
		}
		s.users[string(u.Name)] = s.merged(u, su.Since)
	}
	return s, nil
}

// next returns a copy to be changed, one auth revision later.
func (s *State) next() *State {
	n := *s
	n.version++
	n.revision++
	n.users, n.roles = make(map[string]user, len(s.users)+1), make(map[string]*authpb.Role, len(s.roles)+1)
	maps.Copy(n.users, s.users)
	maps.Copy(n.roles, s.roles)
	return &n
}

// remerge recomputes all users' permissions.
func (s *State) remerge() {
	for name, u := range s.users {
		s.users[name] = s.merged(u.User, u.since)
	}
}

// merged returns a user with the permissions of its roles. A missing role permits nothing.
func (s *State) merged(u *authpb.User, since uint64) user {
	m := user{User: u, since: since}
	for _, name := range u.Roles {
		r := s.roles[name]
		if r == nil {
			continue
		}
		for _, p := range r.KeyPermission {
			if p.PermType == authpb.READ || p.PermType == authpb.READWRITE {
				m.read = append(m.read, permitted(p))
			}
			if p.PermType == authpb.WRITE || p.PermType == authpb.READWRITE {
				m.write = append(m.write, permitted(p))
			}
		}
	}
	slices.SortFunc(m.read, compareIntervals)
	slices.SortFunc(m.write, compareIntervals)
	return m
}

// isRoot reports whether the user has the root role, which grants all permissions even if that role
// doesn't exist.
func (u user) isRoot() bool { return slices.Contains(u.Roles, root) }

func (s *State) userNames() []string { return sortedNames(s.users) }
func (s *State) roleNames() []string { return sortedNames(s.roles) }

func sortedNames[V any](m map[string]V) []string {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	slices.SortFunc(names, cmp.Compare[string])
	return names
}
