package webhook

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// MaxFile is the maximum size of an input file in bytes. For comparison, Kubernetes limits an
// object to 1.5 MiB.
const MaxFile = 64 << 20

// File is one manifest in YAML or JSON, with any number of documents.
type File struct {
	// Name identifies the file in errors.
	Name string
	Data []byte
}

// Options configures Inject.
type Options struct {
	// Mode is required.
	Mode   Mode
	Config Config
	// Classes adds to or overrides the built-in classes. VolumeClasses in the files override both.
	Classes spec.Classes
	// Place returns the nodes to which a Pod is restricted because its volumes are there. If Place
	// is nil or returns no nodes, the pod may run anywhere.
	Place func(Workload) (nodes []string, problems []spec.Problem)
	// Prefer returns scheduling hints for a Pod. It is called after Place and may be nil.
	Prefer func() Preference
	// SizeOfClaim returns the requested size of a PersistentVolumeClaim that is in the object's
	// namespace but not in the files, or "" if the claim does not exist. It may be nil.
	SizeOfClaim func(name string) string
	// Claim returns a PersistentVolumeClaim that is in the object's namespace but not in the files,
	// or nil if the claim does not exist. If Claim is nil, only the claims in the files are
	// checked.
	Claim func(name string) *corev1.PersistentVolumeClaim
	// Provisioned lists the claims of the only object, a Pod, that need a sidecar in mode Node.
	Provisioned []spec.Provisioned
	// OnFinding receives the Findings, so that the caller can decide which of them reject an
	// object. If OnFinding is nil, warnings become Notes and other Findings become errors.
	OnFinding func(Finding)
}

// Result is the output of Inject.
type Result struct {
	// Files are the input files with their pods injected.
	Files []File
	// Workloads are the objects that have a Remora volume, in input order.
	Workloads []Workload
	// Schedules are the SnapshotSchedules of the input.
	Schedules []v1alpha1.SnapshotSchedule
	// Classes are the built-in VolumeClasses, and those of the options and the input.
	Classes spec.Classes
	// Notes are informational messages that do not prevent injection.
	Notes Errors
}

// Inject patches the pods in the files. A VolumeClass in any file applies to all files. The error
// has type Errors and lists every problem in every document, and the Result is then empty. The
// input data is not modified, but the Result may share memory with it.
func Inject(files []File, o Options) (Result, error) {
	in := injector{options: o, classes: spec.Classes{}, result: Result{Files: slices.Clone(files)}, claimObjects: map[string]*yaml.Node{}, usersOfClaim: map[string][]object{}}
	in.storageClasses = map[string]storagev1.StorageClass{shippedStorageClass: {Provisioner: pvc.Driver},
		shippedBlockClass:  {Provisioner: pvc.Driver, Parameters: map[string]string{spec.AttrMode: string(spec.ModeBlock)}},
		shippedSharedClass: {Provisioner: pvc.Driver, Parameters: map[string]string{spec.ParameterSharing: spec.SharingCluster}}}
	_, in.hasDefault = o.Classes[spec.DefaultClass]
	maps.Copy(in.classes, o.Classes)
	docs := make([][]*document, len(files))
	for i, f := range files {
		docs[i] = in.read(f)
		in.readClaims(docs[i])
		in.readStorageClasses(docs[i])
	}
	in.readClasses(files, docs)
	in.classes = ClassesIn(o.Mode, in.classes)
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
	in.result.Classes = in.classes
	return in.result, nil
}

func fileIndex(files []File, name string) int {
	return slices.IndexFunc(files, func(f File) bool { return f.Name == name })
}

// Join concatenates the files of a Result into one UTF-8 stream. A single file is returned byte for
// byte.
func Join(files []File) []byte {
	if len(files) == 1 {
		return files[0].Data
	}
	var out []byte
	for _, f := range files {
		data, err := decode(f.Data)
		if err != nil {
			data = f.Data // Inject has already reported the error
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

// separator returns the document separator, if any, that is needed before data.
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
	hasDefault bool // the administrator has defined a class named "default"
	// claimObjects holds the PersistentVolumeClaims of the input, keyed by namespace/name.
	claimObjects map[string]*yaml.Node
	// usersOfClaim holds the input objects whose pods mount each PersistentVolumeClaim, keyed by
	// the claim's namespace/name.
	usersOfClaim   map[string][]object
	storageClasses map[string]storagev1.StorageClass
	result         Result
	errors         Errors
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

// read splits a file into documents and parses them, recording any errors.
func (in *injector) read(f File) (docs []*document) {
	whole := func(what, allowed, fix string) {
		in.bad(f, &document{number: 1}, "", spec.Problem{Key: "manifest", What: what, Allowed: allowed, Fix: fix})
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
	// A lone carriage return ends a line in YAML, and so also ends a comment.
	data = []byte(strings.NewReplacer("\r\n", "\r\n", "\r", "\n").Replace(string(data)))
	for _, s := range split(data) {
		d, err := read(s)
		if !utf8.Valid(s.body) {
			err = errors.New("is not UTF-8 text (save the file as UTF-8)")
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
				if c.Name == spec.DefaultClass {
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
		return f.Data // preserve the original encoding
	}
	return out.Bytes()
}

// document injects the objects in a document and reports whether any of them changed.
func (in *injector) document(f File, d *document) (changed bool) {
	if d.root == nil {
		return false
	}
	for _, o := range objects(d.root) {
		k, ok := kindOf(o)
		var devClaims []string
		devShared := map[string]string{}
		if ok && in.options.Mode == Dev && d.err == nil {
			w := work{injector: in, object: o, kind: k, devShared: devShared}
			w.annotateClaims()
			devClaims = w.devClaims
			in.bad(f, d, o.name(), w.problems...)
		}
		if !mentions(o.node) && len(in.options.Provisioned) == 0 {
			continue
		}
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
			w := work{injector: in, object: o, kind: k, devClaims: devClaims, devShared: devShared}
			w.run()
			changed = changed || w.changed
			problems = w.problems
			in.note(f, d, o.name(), w.notes...)
		}
		in.bad(f, d, o.name(), problems...)
	}
	return changed
}

// checkNonWorkload records the problem or note for an object that requests volumes but cannot be
// injected.
func (in *injector) checkNonWorkload(f File, d *document, o object) {
	problem, note := checkNonWorkload(o)
	if problem != nil {
		in.bad(f, d, o.name(), *problem)
	}
	if note != nil {
		in.note(f, d, o.name(), *note)
	}
}

// mentions reports whether any key under n is a Remora annotation.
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
