package undelete

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"kineshim/backup/manifest"
)

// OriginAnnotation has the UID of the deleted object from which an undelete has created this one. Released
// versions would report an unknown annotation with kineshim's own prefix.
const OriginAnnotation = "undelete.backup/from"

// Request is one run of the command.
type Request struct {
	API   API
	Files Files
	// CheckSecret returns why workloads must not start with a deleted Secret; "" if they may. isReplaced means
	// that someone else has created it again.
	CheckSecret func(_ context.Context, deleted metav1.Object, isReplaced bool) (obstacle string, _ error)
	// Objects is a result of Target.Objects.
	Objects []manifest.Object
	// Without names objects, as KIND/NAME, that the workloads must do without. Such a claim is created
	// empty, or stays as it is. Anything else is left out.
	Without []string
}

// item is an object of the backup, and what it needs at present.
type item struct {
	manifest.Object
	Verdict
	// live is nil if it doesn't exist, or can't be looked up.
	live *unstructured.Unstructured
	// waived is set by Request.Without, and leftOut if the object must not be created.
	waived, leftOut bool
}

func (it *item) ours() bool {
	return it.live != nil && it.Stored() != nil &&
		it.live.GetAnnotations()[OriginAnnotation] == string(it.Stored().GetUID())
}

// survived reports whether the object was never deleted.
func (it *item) survived() bool {
	return it.live != nil && it.Stored() != nil && it.live.GetUID() == it.Stored().GetUID()
}

func (it *item) missing() bool { return it.live == nil && it.Obstacle == "" && !it.leftOut }

func (it *item) hasWork() bool {
	return it.missing() || (it.Obstacle == "" && it.Node != "") || it.lacksManagers()
}

func (it *item) claim() (c Claim, err error) {
	c.Ours = it.ours()
	if c.Deleted, err = toClaim(it.Stored()); err != nil {
		return c, err
	}
	c.Live, err = toClaim(it.live)
	return c, err
}

// Plan is what Run will do.
type Plan struct {
	Request
	items []*item
	notes []string
}

// NewPlan compares the objects with the cluster, and changes nothing.
func NewPlan(ctx context.Context, q Request) (*Plan, error) {
	p := &Plan{Request: q}
	for _, o := range q.Objects {
		p.items = append(p.items, &item{Object: o})
	}
	slices.SortStableFunc(p.items, func(a, b *item) int { return cmp.Compare(phase(a.Object), phase(b.Object)) })

	namespace := ""
	for _, o := range q.Objects {
		namespace = cmp.Or(namespace, o.Namespace())
	}
	if err := p.waive(namespace); err != nil {
		return nil, err
	}
	if err := p.checkNamespace(ctx, namespace); err != nil {
		return nil, err
	}

	for _, it := range p.items {
		if err := p.inspect(ctx, it); err != nil {
			return nil, err
		}
	}
	return p, p.keepOtherReleases(ctx)
}

func (p *Plan) waive(namespace string) error {
	for _, arg := range p.Without {
		named, err := manifest.Select([]string{arg}, namespace)
		if err != nil {
			return fmt.Errorf("--without: %w", err)
		}

		found := false
		for _, it := range p.items {
			if named.Names(it.Object) {
				found, it.waived, it.leftOut = true, true, !isClaim(it.Object) || it.Err() != nil
			}
		}
		if !found {
			return fmt.Errorf("--without: %.80q isn't among the objects to create: write KIND/NAME", arg)
		}
	}
	return nil
}

// checkNamespace requires that objects can be created in the namespace.
func (p *Plan) checkNamespace(ctx context.Context, name string) error {
	if name == "" {
		return nil
	}

	live, err := find(ctx, p.API, Resource{API: "/api/v1", Plural: "namespaces"}, name)
	included := slices.ContainsFunc(p.Objects, Target{namespace: name}.isNamespace)
	switch {
	case err != nil:
		return err
	case live == nil && !included:
		return fmt.Errorf("the namespace %s doesn't exist: undelete all of it, "+
			"or run sudo k3s kubectl create namespace %[1]s", name)
	case live != nil && live.GetDeletionTimestamp() != nil:
		return fmt.Errorf("the namespace %s is still being deleted. Wait for that: "+
			"sudo k3s kubectl wait --for=delete namespace/%[1]s --timeout=5m\n"+
			"If it is stuck, this says why: sudo k3s kubectl describe namespace %[1]s", name)
	}
	return nil
}

// inspect reads what the object needs at present.
func (p *Plan) inspect(ctx context.Context, it *item) (err error) {
	it.Verdict = Verdict{}
	if it.Err() == nil || isSecret(it.Object) { // the API of any other unreadable object is unknown
		if it.live, err = find(ctx, p.API, resourceOf(it.Object), it.Name()); err != nil {
			return err
		}
	}

	switch {
	case it.waived:
		return nil
	case it.live != nil && it.live.GetDeletionTimestamp() != nil:
		it.Obstacle = "it is still being deleted. Wait until it is gone. If it is stuck, a pod or a finalizer holds it"
	case it.Err() != nil && it.live == nil:
		it.Obstacle = fmt.Sprintf("it can't be read: %v. Create it yourself. "+
			"To see its content, restore the whole backup on a trial cluster", it.Err())
	case isSecret(it.Object) && it.Err() == nil && !it.survived() && !it.ours():
		it.Obstacle, err = p.CheckSecret(ctx, it.Stored(), it.live != nil)
		return err
	case isClaim(it.Object) && !it.survived():
		claim, err := it.claim()
		if err != nil {
			return err
		}
		if it.Verdict, err = p.Files.Judge(ctx, claim); err != nil {
			return fmt.Errorf("%s: %w\nTo do without its files, add --without %[1]s", it, err)
		}
	}
	return nil
}

// keepOtherReleases leaves out the records of a Helm release that has other records by now. Mixed
// histories would make Helm upgrade from a revision that isn't installed.
func (p *Plan) keepOtherReleases(ctx context.Context) error {
	records := map[string][]*item{}
	for _, it := range p.items {
		if name, _ := release(it.Object); name != "" {
			records[name] = append(records[name], it)
		}
	}

	for name, own := range records {
		live, err := p.API.List(ctx, resourceOf(own[0].Object), "owner=helm,name="+name)
		if err != nil {
			return err
		}
		isOther := func(record unstructured.Unstructured) bool {
			return !slices.ContainsFunc(own, func(it *item) bool {
				return reflect.DeepEqual(it.Stored().Object["data"], record.Object["data"])
			})
		}
		if !slices.ContainsFunc(live, isOther) {
			continue
		}

		for _, it := range own {
			it.leftOut = true
		}
		p.notes = append(p.notes, fmt.Sprintf("Helm has newer records of the release %s, which stay as they are. "+
			"If this calls it uninstalled, use helm rollback: helm history -n %s %[1]s", name, own[0].Namespace()))
	}
	slices.Sort(p.notes)
	return nil
}

// HasWork reports whether Run would change anything.
func (p *Plan) HasWork() bool {
	blocked := p.stopped() != nil
	return slices.ContainsFunc(p.items, func(it *item) bool {
		return it.hasWork() && (!blocked || phase(it.Object) == passive)
	})
}

// Write describes the plan. It prints only the names of objects.
func (p *Plan) Write(out io.Writer) {
	blocked := p.stopped() != nil
	var create, files, held, others, leftOut, obstacles []string
	unchanged := 0
	for _, it := range p.items {
		name := it.String()
		switch {
		case it.Obstacle != "":
			obstacles = append(obstacles, name+": "+it.Obstacle)
		case it.missing() && blocked && phase(it.Object) != passive:
			held = append(held, name)
		case it.missing() && isClaim(it.Object):
			create = append(create, name+", "+cmp.Or(it.Source, "EMPTY"))
		case it.missing():
			create = append(create, name)
		case it.Node != "":
			files = append(files, name+", "+it.Source)
		case it.live == nil:
			leftOut = append(leftOut, name)
		case it.ours() || it.survived():
			unchanged++
		default:
			others = append(others, name)
		}
	}

	writeList(out, "Create:", create)
	writeList(out, "Finish:", files)
	writeList(out, "These exist again, and stay as they are (shimctl backup show prints the earlier ones):", others)
	writeList(out, "Leave out:", leftOut)
	if blocked && p.HasWork() { // otherwise Run's error follows at once
		writeList(out, "Then STOP, because of:", obstacles)
	}
	writeList(out, "Don't create yet:", held)
	if unchanged > 0 {
		fmt.Fprintf(out, "Objects that are there already: %d.\n", unchanged)
	}
	for _, note := range p.notes {
		fmt.Fprintln(out, "Note:", note)
	}
}

func writeList(out io.Writer, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(out, "%s\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}
