package controlapi

import (
	"bytes"
	"context"
	"runtime/pprof"

	pb "kineshim/proto"
)

// profilesControl takes none of the node's locks, so it also answers during a deadlock.
type profilesControl struct {
	pb.UnimplementedProfilesControlServer
}

func (profilesControl) Get(context.Context, *pb.ProfilesRequest) (*pb.ProfilesResponse, error) {
	const groupedText = 1 // 2 would print the functions' arguments
	var goroutines, heap bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&goroutines, groupedText); err != nil {
		return nil, err
	}
	if err := pprof.WriteHeapProfile(&heap); err != nil {
		return nil, err
	}
	return &pb.ProfilesResponse{Goroutines: goroutines.Bytes(), Heap: heap.Bytes()}, nil
}
