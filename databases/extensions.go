package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	pb "kineshim/proto"
)

func extensionsOf(all []config.Application, database string) []string {
	return entryOf(all, database).Extensions
}

// indexOfExtension returns where the list has the extension, with any version or none; or -1.
func indexOfExtension(list []string, extension string) int {
	wanted, _ := postgres.SplitExtension(extension)
	return slices.IndexFunc(list, func(listed string) bool {
		name, _ := postgres.SplitExtension(listed)
		return name == wanted
	})
}

// withExtensions returns a copy of the list with the requested extensions. A requested version
// replaces the listed one.
func withExtensions(list, requested []string) []string {
	list = slices.Clone(list)
	for _, extension := range requested {
		i := indexOfExtension(list, extension)
		hasVersion := strings.Contains(extension, "@")

		if i < 0 {
			list = append(list, extension)
		} else if hasVersion && !slices.Contains(list, extension) {
			list[i] = extension
		}
	}
	return list
}

// withoutExtensions returns a copy of the list in which the rejected extensions are as in previous.
func withoutExtensions(list, rejected, previous []string) (result []string) {
	for _, extension := range list {
		if !slices.Contains(rejected, extension) {
			result = append(result, extension)
		} else if i := indexOfExtension(previous, extension); i >= 0 {
			result = append(result, previous[i])
		}
	}
	return result
}

// withdrawRejected handles a failed Create, and returns its error. Each import and restore creates
// all listed extensions, so those that the call has added and PostgreSQL has rejected must not stay
// listed. All others stay: they may exist, and then the database's dumps need them.
func (p *Primary) withdrawRejected(
	ctx context.Context, r *pb.CreateDatabaseRequest, previous []string, cause error,
) error {
	var added, older []string
	for _, extension := range withExtensions(previous, r.Extensions) {
		if !errors.Is(cause, admin.RejectedExtension{Database: r.Name, Entry: extension}) {
			continue
		}
		if slices.Contains(previous, extension) {
			older = append(older, extension)
		} else {
			added = append(added, extension)
		}
	}

	if len(added) == 0 && len(older) == 0 {
		return notReady(cause)
	}
	if len(added) == 0 {
		return fmt.Errorf("%w. Fix the cause, or correct %s in the database's extensions with shimctl config edit",
			cause, strings.Join(older, ","))
	}

	_, _, err := p.edit(ctx, func(s *section) error {
		if i := slices.IndexFunc(s.Databases, named(r.Name)); i >= 0 {
			s.Databases[i].Extensions = withoutExtensions(s.Databases[i].Extensions, added, previous)
		}
		return nil
	})
	names := strings.Join(added, ",")
	if err != nil {
		return fmt.Errorf("%w. Undoing --extension %s failed too (%w): undo it with shimctl config edit", cause, names, err)
	}
	return fmt.Errorf("%w. --extension %s was undone; the database and its other settings are kept. "+
		"Fix the cause or omit that flag, and run this again", cause, names)
}
