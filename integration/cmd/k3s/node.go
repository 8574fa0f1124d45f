package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/crypto/scrypt"

	"kineshim/testkit/wait"
)

const (
	reconcileEvery = 2 * time.Second
	passwordFile   = "/etc/rancher/node/password"
	secretsPath    = "/api/v1/namespaces/kube-system/secrets"
	argsAnnotation = "k3s.io/node-args"
	etcdFinalizer  = "wrangler.cattle.io/managed-etcd-controller"
)

type object = map[string]any

type node struct {
	Metadata struct {
		Name, UID, ResourceVersion, DeletionTimestamp string
		Labels, Annotations                           map[string]string
		Finalizers                                    []string
	}
	Spec struct {
		PodCIDR string
		Taints  []object
	}
	Status struct {
		Addresses []struct{ Type, Address string }
	}
}

// runNode starts the kubelet, and then runs k3s's controllers for nodes until ctx is canceled.
func (s *server) runNode(ctx context.Context, a *api, embeddedEtcd bool) error {
	if !exists(passwordFile) {
		if err := writeFile(passwordFile, []byte(rand.Text()+"\n")); err != nil {
			return err
		}
	}
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0); err != nil {
		return err
	}
	if err := addFirewallRules(ctx); err != nil {
		return err
	}
	for _, err := s.checkPassword(ctx, a); err != nil; _, err = s.checkPassword(ctx, a) {
		if log.Print(err); !wait.For(ctx, reconcileEvery) {
			return ctx.Err()
		}
	}
	if err := s.startKubelet(ctx); err != nil {
		return err
	}
	s.flannel = s.flannelAnnotations()
	nextUpdate := time.Now().Add(cloudLease)
	policyStarted := false
	for wait.For(ctx, reconcileEvery) {
		var nodes struct{ Items []node }
		err := a.do(ctx, "GET", "/api/v1/nodes", nil, &nodes)
		for _, n := range nodes.Items {
			err = errors.Join(err, s.connectPods(n), s.markNode(ctx, a, n, embeddedEtcd))
			if n.Metadata.Name == s.name {
				err = errors.Join(err, s.storePassword(ctx, a, n), initializeNode(ctx, a, n))
				policyStarted = policyStarted || s.startNetworkPolicy(n)
			}
		}
		if time.Now().After(nextUpdate) {
			nextUpdate = time.Now().Add(cloudUpdateEvery)
			for _, n := range nodes.Items {
				err = errors.Join(err, updateAddress(ctx, a, n))
			}
		}
		if err != nil {
			log.Print(err)
		}
	}
	return ctx.Err()
}

func (s *server) passwordSecret() string { return s.name + ".node-password.k3s" }

// passwordHash has k3s's format, $1:SALT:LOGN:R:P:HASH, but a fixed salt and a lower cost.
func passwordHash() ([]byte, error) {
	const salt, logN, r, p, size = "stand-in", 4, 8, 1, 64
	password, err := os.ReadFile(passwordFile)
	if err != nil {
		return nil, err
	}
	hash, err := scrypt.Key(bytes.TrimSpace(password), []byte(salt), 1<<logN, r, p, size)
	return fmt.Appendf(nil, "$1:%x:%d:%d:%d:%s", salt, logN, r, p, base64.RawStdEncoding.EncodeToString(hash)), err
}

// checkPassword fails if another machine has registered a node of this name.
func (s *server) checkPassword(ctx context.Context, a *api) (stored bool, err error) {
	var secret struct{ Data struct{ Hash []byte } }
	if err := a.do(ctx, "GET", secretsPath+"/"+s.passwordSecret(), nil, &secret); errors.Is(err, errNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	hash, err := passwordHash()
	if err == nil && string(hash) != string(secret.Data.Hash) {
		err = fmt.Errorf("node password rejected: %s doesn't match the Secret %s", passwordFile, s.passwordSecret())
	}
	return true, err
}

// storePassword creates the node's Secret, which is deleted with the node.
func (s *server) storePassword(ctx context.Context, a *api, n node) error {
	if stored, err := s.checkPassword(ctx, a); stored || err != nil {
		return err
	}
	hash, err := passwordHash()
	if err != nil {
		return err
	}
	owner := object{"apiVersion": "v1", "kind": "Node", "name": s.name, "uid": n.Metadata.UID}
	return a.do(ctx, "POST", secretsPath, object{
		"metadata": object{"name": s.passwordSecret(), "ownerReferences": []object{owner}}, "data": object{"hash": hash},
	}, nil)
}

// markNode sets this node's roles and annotations. With embedded etcd, it also manages every node's finalizer.
func (s *server) markNode(ctx context.Context, a *api, n node, embeddedEtcd bool) error {
	labels, finalizers := maps.Clone(n.Metadata.Labels), slices.Clone(n.Metadata.Finalizers)
	annotations := object{}
	if n.Metadata.Name == s.name {
		if args := s.config.nodeArgs(); n.Metadata.Annotations[argsAnnotation] != args {
			annotations[argsAnnotation] = args
		}
		if n.Metadata.Annotations[addressAnnotation] != s.address {
			annotations[addressAnnotation] = s.address
		}
		for key, value := range s.flannel {
			if n.Metadata.Annotations[key] != value {
				annotations[key] = value
			}
		}
		if labels["node-role.kubernetes.io/control-plane"] = "true"; embeddedEtcd {
			labels["node-role.kubernetes.io/etcd"] = "true"
		}
	}
	if embeddedEtcd {
		finalizers = slices.DeleteFunc(finalizers, func(f string) bool { return f == etcdFinalizer })
		if n.Metadata.DeletionTimestamp == "" {
			finalizers = append(finalizers, etcdFinalizer)
		}
	}
	if maps.Equal(labels, n.Metadata.Labels) && len(finalizers) == len(n.Metadata.Finalizers) && len(annotations) == 0 {
		return nil
	}
	return a.do(ctx, "PATCH", "/api/v1/nodes/"+n.Metadata.Name, object{"metadata": object{
		"labels": labels, "annotations": annotations, "finalizers": finalizers, "resourceVersion": n.Metadata.ResourceVersion,
	}}, nil)
}
