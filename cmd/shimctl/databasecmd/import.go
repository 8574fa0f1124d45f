package databasecmd

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/termsafe"
	"kineshim/proto"
)

func newImport(a *command.App) *cobra.Command {
	var r proto.ImportDatabaseRequest
	cmd := &cobra.Command{
		Use: "import NAME [FILE]", Short: "load a dump from another server", Args: cobra.RangeArgs(1, 2),
		Long: `import loads the output of pg_dump (plain, custom or tar) or pg_dumpall, which may be gzipped, from
the file or standard input. Create the database first, with its extensions. Its user gets all
objects, with their owner's privileges. Of the other grants, only those to PUBLIC are kept. If a
statement fails, nothing changes.`,
		Example: `  docker exec db pg_dump -U postgres shop | sudo shimctl database import shop`,
		RunE: withSession(a, func(ctx context.Context, s session, args []string) error {
			r.Name = args[0]
			r.Operator = client.Operator()
			dump := s.Stdin
			if len(args) == 2 && args[1] != "-" {
				f, err := os.Open(args[1])
				if err != nil {
					return err
				}
				defer f.Close()
				dump = f
			} else if termsafe.IsTerminal(dump) {
				return exitcode.Errorf(exitcode.Usage, "import needs a file, or a dump on standard input")
			}
			result, err := s.upload(ctx, &r, dump)
			if err != nil {
				return err
			}
			s.note(result.Notes...)
			fmt.Fprintf(s.Stdout, "Imported the dump into %s.\n", r.Name)
			if s.node.Status.GetBackup() != nil {
				fmt.Fprintln(s.Stdout, "To back it up right away: shimctl backup now")
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&r.Replace, "replace", false, "delete what the database contains")
	cmd.Flags().StringVar(&r.Source, "source", "", "the `database` to take from pg_dumpall's output (default: NAME)")
	return cmd
}

func decompress(dump io.Reader) (io.Reader, error) {
	in := bufio.NewReader(dump)
	switch magic, err := in.Peek(2); {
	case errors.Is(err, syscall.EISDIR):
		return nil, fmt.Errorf("%w: pass the output of pg_restore --file=- DIRECTORY instead", err)
	case err != nil && err != io.EOF:
		return nil, err
	case string(magic) == "\x1f\x8b":
		return gzip.NewReader(in)
	}
	return in, nil
}

// explainGzip adds the usual cause to an error about damaged compressed data.
func explainGzip(err error) error {
	_, corrupt := errors.AsType[flate.CorruptInputError](err)
	if corrupt || errors.Is(err, gzip.ErrChecksum) || errors.Is(err, gzip.ErrHeader) {
		return fmt.Errorf("%w. If it passed through a terminal, dump again without -t in docker exec or kubectl exec", err)
	}
	return err
}

func (s session) upload(
	ctx context.Context, first *proto.ImportDatabaseRequest, dump io.Reader,
) (*proto.DatabaseNotes, error) {
	dump, err := decompress(dump)
	if err != nil {
		return nil, fmt.Errorf("read the dump: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // a canceled import is discarded
	out, err := s.api.Import(ctx)
	if err != nil {
		return nil, err
	}
	progress := s.NewProgress("importing")
	defer progress.Clear()
	var sent int64
	for m := first; ; m = new(proto.ImportDatabaseRequest) {
		if m.Data, err = io.ReadAll(io.LimitReader(dump, proto.DumpChunk)); err != nil {
			return nil, fmt.Errorf("nothing was changed: read the dump: %w", explainGzip(err))
		}
		if out.Send(m) != nil || len(m.Data) == 0 { // the stream's result has the reason
			break
		}
		sent += int64(len(m.Data))
		progress.BytesSoFar(sent)
	}
	stop := s.NewProgress("loading the rest, and building indexes").Elapsed()
	defer stop()
	return out.CloseAndRecv()
}
