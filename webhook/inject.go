package webhook

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// MaxFile bounds a file, in bytes. Kubernetes takes objects of 1.5 MiB.
const MaxFile = 64 << 20

// File is one manifest: YAML or JSON, any number of documents.
type File struct {
	// Name stands in errors.
	Name string
	Data []byte
}

// Options say how to inject.
type Options struct {
	// Mode has no default.
	Mode   Mode
	Config Config
	// Classes are known besides the built-in ones and those of the files, which replace them.
	Classes spec.Classes
	// Place says on which nodes alone a Pod may run, because its volumes are there; no nodes: anywhere. Nil: anywhere.
	Place func(Workload) (nodes []string, problems []spec.Problem)
	// Prefer says where a Pod had better run; it is asked after Place. Nil: anywhere.
	Prefer func() Preference
	// SizeOfClaim says what a PersistentVolumeClaim of the object's namespace asks for that is not in the files; empty if there is none. Nil: nobody knows.
	SizeOfClaim func(name string) string
	// Claim returns a PersistentVolumeClaim of the object's namespace that is not in the files, or nil
	// if there is none. Nil: only the claims in the files are checked.
	Claim func(name string) *corev1.PersistentVolumeClaim
	// OnFinding receives the Findings, for a caller that decides which of them refuse an object. Nil:
	// warnings become Notes, and the others become errors.
	OnFinding func(Finding)
}

// Result is what Inject made.
type Result struct {
	// Files are the input's, with their pods injected.
	Files []File
	// Workloads are those that have a Remora volume, in the order of the input.
	Workloads []Workload
	// Schedules are the SnapshotSchedules of the input.
	Schedules []v1alpha1.SnapshotSchedule
	// Notes are no problems, and yet somebody should know.
	Notes Errors
}

// Inject patches the pods of the files. VolumeClasses of any file count for all of them. The error is of type Errors and has
// every problem of every document; then there is no Result. Data of the files is not changed, and may be shared with the Result.
func Inject(files []File, o Options) (Result, error) {
	in := injector{options: o, classes: spec.BuiltIn(), result: Result{Files: slices.Clone(files)}, claimObjects: map[string]*yaml.Node{}, usersOfClaim: map[string][]object{}}
	_, in.hasDefault = o.Classes[spec.DefaultClass]
	maps.Copy(in.classes, o.Classes)
	docs := make([][]*document, len(files))
	for i, f := range files {
		docs[i] = in.read(f)
		in.readClaims(docs[i])
	}
	in.readClasses(files, docs)
	for i, f := range files {
		in.result.Files[i].Data = in.file(f, docs[i])
	}
	for i, f := range files {
		in.checkWorkloadRefs(f, docs[i])
	}
	if len(in.errors) > 0 {
		slices.SortStableFunc(in.errors, func(a, b Error) int {
			if d := fileIndex(files, a.File) - fileIndex(files, b.File); d != 0 {
				return d
			}
			return a.Document - b.Document
		})
		return Result{}, in.errors
	}
	return in.result, nil
}

func fileIndex(files []File, name string) int {
	return slices.IndexFunc(files, func(f File) bool { return f.Name == name })
}

// Join puts the files of a Result together as one stream, in UTF-8. One file stays as it is, byte for byte.
func Join(files []File) []byte {
	if len(files) == 1 {
		return files[0].Data
	}
	var out []byte
	for _, f := range files {
		data, err := decode(f.Data)
		if err != nil {
			data = f.Data // Inject has refused it
		}
		if len(out) > 0 {
			data = bytes.TrimPrefix(data, byteOrderMark)
			if out[len(out)-1] != '\n' {
				out = append(out, '\n')
			}
			out = append(out, separator(data)...)
		}
		out = append(out, data...)
	}
	return out
}

// separator returns what must stand between another document and data.
func separator(data []byte) string {
	for _, l := range bytes.SplitAfter(data, []byte("\n")) {
		switch {
		case isBlankOrComment(l):
		case isMarker(l, "---"):
			return ""
		case l[0] == '%':
			return "...\n"
		default:
			return "---\n"
		}
	}
	return ""
}

type injector struct {
	options    Options
	classes    spec.Classes
	hasDefault bool // the administrator has made a class of that name
	// claimObjects has the PersistentVolumeClaims of the input, by namespace/name.
	claimObjects map[string]*yaml.Node
	// usersOfClaim has the objects of the input whose pods mount a PersistentVolumeClaim, by namespace/name.
	usersOfClaim map[string][]object
	result       Result
	errors       Errors
}

func (in *injector) bad(f File, d *document, object string, ps ...spec.Problem) {
	for _, p := range ps {
		in.errors = append(in.errors, Error{File: f.Name, Document: d.number, Line: max(d.line, 1), Object: object, Problem: p})
	}
}

func (in *injector) note(f File, d *document, object string, ps ...spec.Problem) {
	for _, p := range ps {
		in.result.Notes = append(in.result.Notes, Error{File: f.Name, Document: d.number, Line: max(d.line, 1), Object: object, Problem: p})
	}
}

// read returns the documents of a file that can be read.
func (in *injector) read(f File) (docs []*document) {
	whole := func(what, allowed, fix string) {
		in.bad(f, &document{segment: segment{number: 1}}, "", spec.Problem{Key: "manifest", What: what, Allowed: allowed, Fix: fix})
	}
	const allowed = "YAML or JSON in UTF-8, UTF-16 or UTF-32"
	if len(f.Data) > MaxFile {
		whole(fmt.Sprintf("has %d bytes", len(f.Data)), fmt.Sprintf("at most %d bytes", MaxFile), "split the file")
		return nil
	}
	data, err := decode(f.Data)
	if err != nil {
		whole(err.Error(), allowed, "save the file as UTF-8")
		return nil
	}
	for _, s := range split(data) {
		d, err := read(s)
		if !utf8.Valid(s.body) {
			err = notUTF8(s.body, s.line)
		}
		if err != nil {
			in.bad(f, d, "", spec.Problem{Key: "manifest", What: err.Error(), Allowed: allowed + ", each document a mapping with apiVersion and kind", Fix: "correct the document, or remove it from the input"})
			d.root = nil
		}
		docs = append(docs, d)
	}
	return docs
}

func (in *injector) readClasses(files []File, docs [][]*document) {
	defined := map[string]string{}
	for i, f := range files {
		for _, d := range docs[i] {
			for _, o := range objects(d.root) {
				if p := checkRemoraKind(o); p != nil {
					in.bad(f, d, o.name(), *p)
				}
				in.readSnapshots(f, d, o)
				if o.kind != v1alpha1.KindVolumeClass || !strings.HasPrefix(o.apiVersion, v1alpha1.Group+"/") {
					continue
				}
				if o.apiVersion != v1alpha1.APIVersion {
					in.bad(f, d, o.name(), spec.Problem{Key: "apiVersion", Value: o.apiVersion, HasValue: true, What: "is not supported in this release",
						Allowed: v1alpha1.APIVersion, Fix: "use " + v1alpha1.APIVersion})
					continue
				}
				c, problems := readClass(o.node)
				if twice := duplicate(o.node); twice != nil {
					problems = append(problems, duplicateProblem(d, twice))
				}
				if where, ok := defined[c.Name]; ok {
					problems = append(problems, spec.Problem{Key: "metadata.name", Value: c.Name, HasValue: true, What: "is defined twice, first in " + where,
						Allowed: "one VolumeClass per name", Fix: "remove one of the two"})
				}
				defined[c.Name] = fmt.Sprintf("%s, document %d", f.Name, d.number)
				in.bad(f, d, o.name(), problems...)
				in.classes[c.Name] = c
				if c.Name == spec.DefaultClass { // the administrator's word
					in.hasDefault = true
				}
			}
		}
	}
}

func duplicateProblem(d *document, key *yaml.Node) spec.Problem {
	where := ""
	if key.Line > 0 {
		where = fmt.Sprintf(" (again in line %d)", key.Line+d.skipped())
	}
	return spec.Problem{Key: key.Value, What: "appears twice in one mapping" + where,
		Allowed: "unique keys", Fix: "remove one of the two"}
}

// file returns the file with its pods injected.
func (in *injector) file(f File, docs []*document) []byte {
	var out bytes.Buffer
	changed := false
	for _, d := range docs {
		if !in.document(f, d) {
			out.Write(d.bytes(d.body))
			continue
		}
		changed = true
		text, err := d.encode()
		if err != nil {
			in.bad(f, d, objects(d.root)[0].name(), spec.Problem{Key: "manifest", What: err.Error(),
				Fix: "simplify the document's YAML, or let the cluster's webhook inject it"})
		}
		out.Write(text)
	}
	if !changed {
		return f.Data // in its own encoding
	}
	return out.Bytes()
}

// document injects the objects of a document, and says whether any changed.
func (in *injector) document(f File, d *document) (changed bool) {
	if d.root == nil {
		return false
	}
	for _, o := range objects(d.root) {
		if !mentions(o.node) {
			continue
		}
		k, ok := kindOf(o)
		if !ok {
			in.checkNonWorkload(f, d, o)
			continue
		}
		var problems []spec.Problem
		if o.apiVersion != k.apiVersion {
			problems = append(problems, spec.Problem{Key: "apiVersion", Value: o.apiVersion, HasValue: true,
				What: "is not supported for injection", Allowed: k.apiVersion, Fix: "use " + k.apiVersion})
		}
		if d.err != nil {
			problems = append(problems, spec.Problem{Key: "manifest", What: d.err.Error(),
				Allowed: "aliases that refer to earlier values", Fix: "replace the aliases with their values"})
		} else if twice := duplicate(o.node); twice != nil {
			problems = append(problems, duplicateProblem(d, twice))
		}
		if len(problems) == 0 {
			w := work{injector: in, object: o, kind: k}
			w.run()
			changed = changed || w.changed
			problems = w.problems
			in.note(f, d, o.name(), w.notes...)
		}
		in.bad(f, d, o.name(), problems...)
	}
	return changed
}

// missed tells of an object that asks for volumes and is not one to inject.
func (in *injector) checkNonWorkload(f File, d *document, o object) {
	problem, note := checkNonWorkload(o)
	if problem != nil {
		in.bad(f, d, o.name(), *problem)
	}
	if note != nil {
		in.note(f, d, o.name(), *note)
	}
}

// mentions says whether any key below n is one of Remora's annotations.
func mentions(n *yaml.Node) bool {
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			if spec.Ours(child.Value) && strings.Contains(child.Value, "/") {
				return true
			}
			continue
		}
		if mentions(child) {
			return true
		}
	}
	return false
}
