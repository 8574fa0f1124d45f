package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kineshim/databases/applications"
	"kineshim/internal/config"
	pb "kineshim/proto"
)

// Permission implements Databases, on any node.
func (p *Primary) Permission(context.Context, *pb.DatabasePermissionRequest) (*pb.DatabasePermission, error) {
	return p.permission(), nil
}

func (p *Primary) permission() *pb.DatabasePermission {
	apps := p.Current().Applications
	total, perNamespace := apps.Requests.Limits()
	return &pb.DatabasePermission{
		Namespaces: apps.Requests.Namespaces, Extensions: apps.Requests.Extensions,
		MaxDatabases: int32(total), MaxPerNamespace: int32(perNamespace),
		HasOwners: slices.ContainsFunc(apps.Databases, config.Application.HasNamespace),
	}
}

// Permit implements Databases. The permission is a new form of the settings, so they refuse it until both
// servers can read it. From then on, the primary can add entries while the other server is down.
func (p *Primary) Permit(ctx context.Context, r *pb.PermitDatabasesRequest) (*pb.DatabasePermission, error) {
	if !p.Data.IsPrimary() {
		return nil, errNoPrimary
	}
	notes, members, err := p.edit(ctx, func(s *section) error {
		if r.Withdraw {
			return s.withdraw(r)
		}
		if err := p.checkListable(r.Extensions); err != nil {
			return err
		}
		s.Requests.Namespaces = union(s.Requests.Namespaces, r.Namespaces)
		s.Requests.Extensions = union(s.Requests.Extensions, r.Extensions)
		return s.setAccess(&pb.CreateDatabaseRequest{Listen: r.Listen}, len(p.Current().VIPs) > 0)
	})
	if err != nil {
		return nil, err
	}

	result := p.permission()
	result.Notes = append(notes, members...)
	return result, nil
}

// checkListable refuses the extensions that no request could get.
func (p *Primary) checkListable(extensions []string) error {
	if err := validateNames(extensions); err != nil {
		return err
	}
	for _, name := range extensions {
		if slices.Contains(applications.ConnectingExtensions, name) {
			return fmt.Errorf("the extension %s is not supported: see docs/set-up/applications.md#extensions", name)
		}
	}
	for _, name := range extensions {
		if _, err := p.Data.Postgres.Conf.Packages().Resolve(name); err != nil {
			return fmt.Errorf("%w. Install its package on both servers, or correct the name", err)
		}
	}
	return nil
}

func (s *section) withdraw(r *pb.PermitDatabasesRequest) error {
	if slices.Contains(r.Namespaces, config.AllNamespaces) {
		s.Requests = config.DatabaseRequests{}
		return nil
	}
	if len(r.Namespaces) > 0 && slices.Contains(s.Requests.Namespaces, config.AllNamespaces) {
		return errors.New("all namespaces are allowed: run shimctl database disallow --all, and allow the others again")
	}
	s.Requests.Namespaces = without(s.Requests.Namespaces, r.Namespaces)
	s.Requests.Extensions = without(s.Requests.Extensions, r.Extensions)
	return nil
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func without(all, except []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(item string) bool { return slices.Contains(except, item) })
}
