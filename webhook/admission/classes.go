package admission

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// classes provides the cluster's VolumeClasses. They are read as unstructured objects so that
// unknown fields can be reported.
type classes struct {
	cached, live client.Reader

	mu     sync.Mutex
	parsed map[types.UID]parsedClass // parse results, cached per resourceVersion
}

type parsedClass struct {
	version  string
	class    spec.Class
	problems []spec.Problem
}

func newClass() *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	u.SetAPIVersion(v1alpha1.APIVersion)
	u.SetKind(v1alpha1.KindVolumeClass)
	return u
}

// all returns the valid classes, and the problems of the invalid classes by name.
func (c *classes) all(ctx context.Context) (spec.Classes, map[string][]spec.Problem, error) {
	list := &unstructured.UnstructuredList{}
	list.SetAPIVersion(v1alpha1.APIVersion)
	list.SetKind(v1alpha1.KindVolumeClass + "List")
	if err := c.cached.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, err
	}
	good, bad := spec.Classes{}, map[string][]spec.Problem{}
	for i := range list.Items {
		class, problems := c.read(&list.Items[i])
		if len(problems) > 0 {
			bad[class.Name] = problems
			continue
		}
		good[class.Name] = class
	}
	return good, bad, nil
}

// read parses a VolumeClass, caching the result for each resourceVersion.
func (c *classes) read(u *unstructured.Unstructured) (spec.Class, []spec.Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p, ok := c.parsed[u.GetUID()]; ok && p.version == u.GetResourceVersion() {
		return p.class, p.problems
	}
	data, err := u.MarshalJSON()
	if err != nil {
		return spec.Class{Name: u.GetName()}, []spec.Problem{{Key: "manifest", What: err.Error()}}
	}
	p := parsedClass{version: u.GetResourceVersion()}
	p.class, p.problems = webhook.ParseClass(data)
	p.class.Name = u.GetName()
	if c.parsed == nil {
		c.parsed = map[types.UID]parsedClass{}
	}
	c.parsed[u.GetUID()] = p
	return p.class, p.problems
}

// inject runs webhook.Inject with the cluster's classes. An unknown class may have been applied
// together with the pod, so it is looked up again without the cache. For an invalid class, the
// problem explains what is wrong with it.
func (c *classes) inject(ctx context.Context, raw []byte, o webhook.Options) ([]byte, webhook.Result, []spec.Problem, error) {
	good, bad, err := c.all(ctx)
	if err != nil {
		return nil, webhook.Result{}, nil, err
	}
	o.Classes = good
	for again := true; ; again = false {
		result, err := webhook.Inject([]webhook.File{{Name: "object", Data: raw}}, o)
		if err == nil {
			return result.Files[0].Data, result, nil, nil
		}
		problems := problemsOf(err)
		if again {
			found, err := c.unknown(ctx, problems, good, bad)
			if err != nil {
				return nil, webhook.Result{}, nil, err
			}
			if found {
				continue
			}
		}
		return raw, webhook.Result{}, explain(problems, bad), nil
	}
}

// unknown fetches the classes that the problems report as unknown directly from the API server, and
// reports whether it found any.
func (c *classes) unknown(ctx context.Context, problems []spec.Problem, good spec.Classes, bad map[string][]spec.Problem) (found bool, err error) {
	for _, p := range problems {
		_, isGood := good[p.Value]
		if _, isBad := bad[p.Value]; !strings.HasSuffix(p.Key, "/"+spec.AttrClass) || isGood || isBad || p.Value == "" {
			continue
		}
		u := newClass()
		if err := c.live.Get(ctx, client.ObjectKey{Name: p.Value}, u); apierrors.IsNotFound(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
			continue
		} else if err != nil {
			return false, err
		}
		found = true
		if class, problems := c.read(u); len(problems) > 0 {
			bad[p.Value] = problems
		} else {
			good[p.Value] = class
		}
	}
	return found, nil
}

// fallbacks finds volumes that fell back to a built-in class because the VolumeClass with that name is
// invalid. Such pods would run without its backups and its durability. The caller must pass the result to
// explain, which fills in the messages.
func fallbacks(annotations map[string]string, s spec.Spec, bad map[string][]spec.Problem) (ps []spec.Problem) {
	for _, v := range s.Volumes {
		key := v.Name + "." + spec.Domain + "/" + spec.AttrClass
		for _, class := range []string{cmp.Or(annotations[key], spec.DefaultClass), v.Class} {
			if len(bad[class]) > 0 {
				ps = append(ps, spec.Problem{Key: key, Value: class, HasValue: true})
				break
			}
		}
	}
	return ps
}

// explain rewrites "unknown class" problems for classes that exist but are invalid, so that they
// include the class's first error.
func explain(problems []spec.Problem, bad map[string][]spec.Problem) []spec.Problem {
	var all []spec.Problem
	for _, p := range problems {
		why := bad[p.Value]
		if !strings.HasSuffix(p.Key, "/"+spec.AttrClass) || len(why) == 0 {
			p.Fix = strings.Replace(p.Fix, "or add its VolumeClass to the input", "or ask the administrator to create it", 1)
			all = append(all, p)
			continue
		}
		p.What, p.Fix = "is an invalid class: VolumeClass/"+p.Value+": "+why[0].String(),
			"ask the administrator to correct the VolumeClass"
		all = append(all, p)
	}
	return all
}

func problemsOf(err error) []spec.Problem {
	var list webhook.Errors
	if !errors.As(err, &list) {
		return []spec.Problem{{Key: "object", What: err.Error()}}
	}
	problems := make([]spec.Problem, len(list))
	for i, e := range list {
		problems[i] = e.Problem
	}
	return problems
}
