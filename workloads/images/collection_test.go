package images

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"
	"k8s.io/client-go/rest"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"kineshim/workloads/kube"
)

type imagesOnDataDisk struct {
	cri.UnimplementedImageServiceServer
}

func (imagesOnDataDisk) ImageFsInfo(context.Context, *cri.ImageFsInfoRequest) (*cri.ImageFsInfoResponse, error) {
	return &cri.ImageFsInfoResponse{
		ImageFilesystems: []*cri.FilesystemUsage{{FsId: &cri.FilesystemIdentifier{Mountpoint: "/data/images"}}},
	}, nil
}

func TestCollection_ReadsTheKubeletOrAssumesTheDefaults(t *testing.T) {
	dir := t.TempDir()
	listener, err := net.Listen("unix", dir+"/up")
	if err != nil {
		t.Fatal(err)
	}
	containerd := grpc.NewServer()
	cri.RegisterImageServiceServer(containerd, imagesOnDataDisk{})
	go containerd.Serve(listener)
	defer containerd.Stop()

	// Each Node's name is that of its runtime's socket.
	routes := http.NewServeMux()
	for _, node := range []string{"up", "down"} {
		routes.HandleFunc("/api/v1/nodes/"+node+"/proxy/configz", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"kubeletconfig": {"containerRuntimeEndpoint": %q, "imageGCHighThresholdPercent": 70}}`,
				"unix://"+dir+"/"+node)
		})
	}
	api := httptest.NewServer(routes)
	defer api.Close()
	admin, err := kube.New(&rest.Config{Host: api.URL})
	if err != nil {
		t.Fatal(err)
	}

	for node, want := range map[string]string{
		"up": "/data/images 70", "down": k3sImageDir + " 70", "unknown": k3sImageDir + " 85",
	} {
		if dir, percent := Collection(t.Context(), admin, node); fmt.Sprint(dir, " ", percent) != want {
			t.Errorf("Collection(%s) = %s, %d; want %s", node, dir, percent, want)
		}
	}
}
