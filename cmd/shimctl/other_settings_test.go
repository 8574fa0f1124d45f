package main

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

type emptySettings struct {
	proto.UnimplementedSettingsControlServer
}

func (emptySettings) Get(context.Context, *proto.GetSettingsRequest) (*proto.GetSettingsResponse, error) {
	return &proto.GetSettingsResponse{}, nil
}

func TestConfigGet_NamesCommandsThatExist(t *testing.T) {
	socket := Serve(t, &FakeNode{OnStatus: Always(Paired())},
		func(s *grpc.Server) { proto.RegisterSettingsControlServer(s, emptySettings{}) })
	output := shimctl.Invoke(t, []string{socket}, "", "config", "get").Stdout

	named := regexp.MustCompile(`(?m)shimctl (.*)$`).FindAllStringSubmatch(output, -1)
	if len(named) == 0 {
		t.Fatalf("config get names no command:\n%s", output)
	}

	for _, line := range named {
		cmd, args, err := newRoot(command.NewApp(nil, nil, nil)).Find(strings.Fields(line[1]))
		if err == nil {
			err = cmd.ParseFlags(args)
		}
		if err != nil || cmd.Flags().NArg() > 0 {
			t.Errorf("%s: no such command: %v", line[0], err)
		}
	}
}
