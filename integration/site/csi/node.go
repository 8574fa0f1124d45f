package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

// driver serves the kubelet.
type driver struct {
	csi.UnimplementedNodeServer
	registration.UnimplementedRegistrationServer
	name, node string

	mu sync.Mutex // guards locks
	// locks has the locked directory of each mount, by its target. A power cut releases them.
	locks map[string]*os.File
}

func (d *driver) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{
		Type: registration.CSIPlugin, Name: d.name, Endpoint: socket, SupportedVersions: []string{"1.0.0"},
	}, nil
}

func (d *driver) NotifyRegistrationStatus(context.Context, *registration.RegistrationStatus) (
	*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil // the kubelet logs a failure
}

func (d *driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.node}, nil
}

func (d *driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (
	*csi.NodeGetCapabilitiesResponse, error) {
	return &csi.NodeGetCapabilitiesResponse{}, nil
}

func (d *driver) NodePublishVolume(_ context.Context, r *csi.NodePublishVolumeRequest) (
	*csi.NodePublishVolumeResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.locks[r.TargetPath] != nil {
		return &csi.NodePublishVolumeResponse{}, nil
	}
	source := filepath.Join(volumes, r.VolumeId)
	if err := errors.Join(os.MkdirAll(source, 0o777), os.MkdirAll(r.TargetPath, 0o777)); err != nil {
		return nil, err
	}
	lock, err := os.Open(source)
	if err != nil {
		return nil, err
	}
	if err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		err = d.recordSecondWriter(r.VolumeId)
	}
	if err == nil {
		err = syscall.Mount(source, r.TargetPath, "", syscall.MS_BIND, "")
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	d.locks[r.TargetPath] = lock
	return &csi.NodePublishVolumeResponse{}, nil
}

func (d *driver) recordSecondWriter(volume string) error {
	f, err := os.OpenFile(secondWriters, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "%s has mounted %s while it was in use\n", d.node, volume)
	return errors.Join(err, f.Close())
}

func (d *driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (
	*csi.NodeUnpublishVolumeResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if lock := d.locks[r.TargetPath]; lock != nil { // otherwise it is from before a reboot
		if err := errors.Join(syscall.Unmount(r.TargetPath, 0), lock.Close()); err != nil {
			return nil, err
		}
		delete(d.locks, r.TargetPath)
	}
	if err := os.Remove(r.TargetPath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}
