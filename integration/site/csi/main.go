// Command csi is the site lab's CSI driver. It runs on each host, and its argument is the driver's name.
//
// A volume is a directory that all hosts share. Nothing keeps two nodes from mounting it, so only Kubernetes'
// attach and detach path does. The driver records it if that fails.
package main

import (
	"errors"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

const (
	// socket is in the directory that the kubelet watches for plugins.
	socket  = "/var/lib/kubelet/plugins_registry/lab.sock"
	volumes = "/lab/share/volumes"
	// secondWriters gets a line for each mount of a volume that another host has mounted.
	secondWriters = volumes + "/second-writers"
)

func main() { log.Fatal(run(os.Args[1:])) }

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: csi DRIVER")
	}
	node, err := os.Hostname()
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(socket), 0o755), os.RemoveAll(socket)); err != nil {
		return err
	}
	ln, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	d := &driver{name: args[0], node: node, locks: map[string]*os.File{}}
	server := grpc.NewServer()
	csi.RegisterNodeServer(server, d)
	registration.RegisterRegistrationServer(server, d)
	go func() { // exits with the process
		for ; ; time.Sleep(time.Second) {
			log.Print("attach volumes: ", d.attach())
		}
	}()
	return server.Serve(ln)
}
