package words

import (
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

var seeds = flag.Uint64("seeds", 300, "how many random parameters each sentence gets")

// observedSource is what reflection can't find out about package observed.
type observedSource struct {
	structs []string
	// isPart has the types that another one is made of.
	isPart map[string]bool
	// constants has the values of each enumeration, by the name of its type.
	constants map[string][]constant.Value
}

func readObserved(t *testing.T) observedSource {
	paths, err := filepath.Glob("../../internal/health/observed/*.go")
	if err != nil || len(paths) == 0 {
		t.Fatalf("package observed has no files: %v", err)
	}

	fset := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(fset, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}

	// Without an importer, only what other packages declare stays unresolved.
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("observed", fset, files, info)

	source := observedSource{isPart: map[string]bool{}, constants: map[string][]constant.Value{}}
	for _, name := range pkg.Scope().Names() {
		switch object := pkg.Scope().Lookup(name).(type) {
		case *types.TypeName:
			if _, isStruct := object.Type().Underlying().(*types.Struct); isStruct {
				source.structs = append(source.structs, name)
			}
		case *types.Const:
			source.constants[object.Type().String()] = append(source.constants[object.Type().String()], object.Val())
		}
	}

	for _, file := range files {
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			isTypeSpec := func(n ast.Node) bool { _, ok := n.(*ast.TypeSpec); return ok }
			if name, ok := n.(*ast.Ident); ok && info.Uses[name] != nil && slices.ContainsFunc(stack, isTypeSpec) {
				source.isPart[name.Name] = true
			}
			return true
		})
	}
	return source
}

func TestTables_HaveOneSentenceForEachObservedType(t *testing.T) {
	counts := map[string]int{}
	for _, table := range tables {
		for _, s := range table.sentences {
			counts[s.params.String()]++
		}
	}

	source := readObserved(t)
	for _, name := range source.structs {
		if n := counts["observed."+name]; n > 1 || (n == 0 && !source.isPart[name]) {
			t.Errorf("observed.%s has %d sentences, want 1", name, n)
		}
		delete(counts, "observed."+name)
	}
	for name := range counts {
		t.Errorf("%s has a sentence, but is no struct of package observed", name)
	}
}

func TestSentences_AcceptAnyParameters(t *testing.T) {
	constants := readObserved(t).constants
	for params := range sentenceOf {
		t.Run(params.Name(), func(t *testing.T) {
			for seed := range *seeds {
				f := filler{Rand: rand.New(rand.NewPCG(seed, 0)), constants: constants, sparse: seed%2 == 0}
				value := reflect.New(params).Elem()
				if seed > 0 {
					f.fill(value, 0)
				}

				if err := f.judge(value.Interface()); err != nil {
					t.Fatalf("seed %d, %+v: %v", seed, value, err)
				}
			}
		})
	}
}

// judge tries one code after another, because a sentence may know only the codes that it is used with.
func (f filler) judge(params any) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()

	for _, i := range f.Perm(len(healthcode.Checks)) {
		var c health.Condition
		for _, status := range []health.Status{health.OK, health.Unknown, health.Failing} {
			c = SayOne(health.Condition{Code: healthcode.Checks[i].Code, Subject: "node1", Status: status, Params: params})
			if text := fmt.Sprint(c.Summary, c.Details, c.Remedy, c.Escalation); strings.Contains(text, "%!") {
				return fmt.Errorf("%s has a wrong format: %s", c.Code, text)
			}
		}
		if c.Summary != "" {
			return nil
		}
	}

	if f.sparse { // the summary may be one of the empty texts
		return nil
	}
	return errors.New("a failing condition gets no summary")
}

// filler creates random parameters. Any list may be empty.
type filler struct {
	*rand.Rand
	constants map[string][]constant.Value
	// sparse leaves some values zero, including texts and enumerations.
	sparse bool
}

func (f filler) fill(v reflect.Value, depth int) {
	const maxDepth = 8 // for recursive types
	if !v.CanSet() || depth > maxDepth || (f.sparse && depth > 0 && f.IntN(3) == 0) {
		return
	}

	declared := f.constants[v.Type().String()]
	switch {
	case len(declared) > 0:
		v.Set(reflect.ValueOf(constant.Val(declared[f.IntN(len(declared))])).Convert(v.Type()))
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(f.Int64N(1<<31), 0)))
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(f.Int64N(1 << f.IntN(52)))
	case v.Type() == reflect.TypeFor[error]():
		v.Set(reflect.ValueOf(errors.New("it is 100% broken")))
	case v.Kind() == reflect.String: // the percent sign shows a text that is used as a format
		v.SetString(fmt.Sprintf("text%d 5%% z", f.IntN(3)))
	case v.Kind() == reflect.Bool:
		v.SetBool(f.IntN(2) == 0)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(f.IntN(1 << f.IntN(7))).Convert(v.Type()))
	default:
		f.fillParts(v, depth+1)
	}
}

func (f filler) fillParts(v reflect.Value, depth int) {
	random := func(t reflect.Type) reflect.Value {
		part := reflect.New(t).Elem()
		f.fill(part, depth)
		return part
	}

	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			f.fill(field, depth)
		}
	case reflect.Array:
		for i := range v.Len() {
			f.fill(v.Index(i), depth)
		}
	case reflect.Slice:
		for range f.IntN(4) {
			v.Set(reflect.Append(v, random(v.Type().Elem())))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range f.IntN(4) {
			v.SetMapIndex(random(v.Type().Key()), random(v.Type().Elem()))
		}
	case reflect.Pointer:
		v.Set(random(v.Type().Elem()).Addr())
	}
}
