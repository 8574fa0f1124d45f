package enroll

import (
	"context"

	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgserver"
	"kineshim/raftwitness/join"
)

// PostgresBuild describes the programs in binDir for the comparison with the other server's.
func PostgresBuild(ctx context.Context, pg *pgserver.Server, binDir string) join.Build {
	build := join.Build{Bits: pgexec.WordBits(binDir)}
	if has, known := pg.Conf.HasLZ4(ctx, binDir); known {
		build.LZ4 = &has
	}
	return build
}
