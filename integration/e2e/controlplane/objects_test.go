package controlplane

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
)

// object is an object as the API returns it, including its uid.
type object struct {
	revision int64
	content  string
}

// objects are those of all kinds that can be listed, by "resource.group/namespace/name".
type objects map[string]object

// unlisted are kinds that aren't stored, and whose list makes the API server query other programs.
const unlisted = "componentstatuses"

// allObjects lists everything except the load's objects, which the load checks itself.
func (p *plane) allObjects(ctx context.Context) (objects, error) {
	d, err := discovery.NewDiscoveryClientForConfig(p.config)
	if err != nil {
		return nil, err
	}
	groups, err := d.ServerPreferredResources()
	if err != nil {
		return nil, fmt.Errorf("discover the kinds: %w", err)
	}
	all := objects{}
	for _, group := range groups {
		gv, err := schema.ParseGroupVersion(group.GroupVersion)
		if err != nil {
			return nil, err
		}
		for _, r := range group.APIResources {
			if !slices.Contains(r.Verbs, "list") || r.Name == unlisted {
				continue
			}
			list, err := p.client.Resource(gv.WithResource(r.Name)).List(ctx, metav1.ListOptions{})
			if err != nil {
				return nil, fmt.Errorf("list %s: %w", r.Name, err)
			}
			for _, item := range list.Items {
				if err := all.add(r.Name+"."+gv.Group, item); err != nil {
					return nil, err
				}
			}
		}
	}
	return all, nil
}

func (o objects) add(resource string, item unstructured.Unstructured) error {
	if item.GetNamespace() == loadNamespace {
		return nil
	}
	content, err := item.MarshalJSON()
	if err != nil {
		return err
	}
	revision, err := strconv.ParseInt(item.GetResourceVersion(), 10, 64)
	if err != nil {
		return err
	}
	o[resource+"/"+item.GetNamespace()+"/"+item.GetName()] = object{revision, string(content)}
	return nil
}

// ownObjects are those that an API server writes by itself when it starts, and every few seconds.
var ownObjects = []string{
	"leases.coordination.k8s.io/kube-system/apiserver-",
	"endpoints./default/kubernetes", "endpointslices.discovery.k8s.io/default/kubernetes",
	"configmaps./kube-system/kube-apiserver-legacy-service-account-token-tracking",
	"flowschemas.flowcontrol.apiserver.k8s.io/", "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io/",
	"events.", // they expire
}

func isOwn(key string) bool {
	return slices.ContainsFunc(ownObjects, func(own string) bool { return strings.HasPrefix(key, own) })
}

// differences compares the objects before and after a move, during which only the API server itself
// has written. An object that it has written must be newer than all others.
func (o objects) differences(after objects) (found []string) {
	newest := int64(0)
	for _, v := range o {
		newest = max(newest, v.revision)
	}
	for key, before := range o {
		now, there := after[key]
		switch {
		case now == before, isOwn(key) && (!there || now.revision > newest):
		case !there:
			found = append(found, key+" is missing")
		default:
			found = append(found, fmt.Sprintf("%s has changed from\n%s\nto\n%s", key, before.content, now.content))
		}
	}
	for key, now := range after {
		if _, there := o[key]; !there && (!isOwn(key) || now.revision <= newest) {
			found = append(found, key+" was not there before")
		}
	}
	slices.Sort(found)
	return found
}
