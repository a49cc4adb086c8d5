// Command karpenter runs Karpenter's unmodified controllers with a provider for the test cluster.
//
// An instance is a file in the directory $INSTANCES. It has the name of a node, and contains the
// NodeClaim as JSON. The provider creates that file to launch an instance, and NODE.stop to terminate
// it. The test starts and stops the node, and then removes both files. $NODES lists the node names
// that may be used. Instance types and the node class are those of Karpenter's kwok provider.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	kwok "sigs.k8s.io/karpenter/kwok/cloudprovider"
	v1 "sigs.k8s.io/karpenter/pkg/apis/v1"
	"sigs.k8s.io/karpenter/pkg/cloudprovider"
	"sigs.k8s.io/karpenter/pkg/controllers"
	"sigs.k8s.io/karpenter/pkg/controllers/state"
	"sigs.k8s.io/karpenter/pkg/operator"
	"sigs.k8s.io/karpenter/pkg/scheduling"
)

func main() {
	ctx, op := operator.NewOperator()
	types, err := kwok.ConstructInstanceTypes(ctx)
	if err != nil {
		log.Fatal(err)
	}
	api := op.GetClient()
	p := &provider{CloudProvider: kwok.NewCloudProvider(ctx, api, types), machine: types[0],
		dir: os.Getenv("INSTANCES"), nodes: strings.Fields(os.Getenv("NODES"))}
	all := controllers.NewControllers(ctx, op.Manager, op.Clock, api, op.EventRecorder, p, p,
		state.NewCluster(op.Clock, api, p), op.InstanceTypeStore)
	op.WithControllers(ctx, all...).Start(ctx)
}

type provider struct {
	cloudprovider.CloudProvider
	machine *cloudprovider.InstanceType
	dir     string
	nodes   []string

	mu sync.Mutex // held while a node name is chosen
}

// Create launches an instance in the first zone that the NodeClaim allows.
func (p *provider) Create(_ context.Context, claim *v1.NodeClaim) (*v1.NodeClaim, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	offerings := p.machine.Offerings.Compatible(scheduling.NewNodeSelectorRequirementsWithMinValues(claim.Spec.Requirements...))
	for _, node := range p.nodes {
		file := filepath.Join(p.dir, node)
		if _, err := os.Stat(file); err == nil || len(offerings) == 0 {
			continue
		}
		claim = claim.DeepCopy()
		maps.Copy(claim.Labels, map[string]string{corev1.LabelInstanceTypeStable: p.machine.Name,
			corev1.LabelTopologyZone: offerings[0].Zone(), v1.CapacityTypeLabelKey: offerings[0].CapacityType(),
			corev1.LabelOSStable: "linux", corev1.LabelArchStable: p.machine.Requirements.Get(corev1.LabelArchStable).Any()})
		claim.Status = v1.NodeClaimStatus{ProviderID: "test://" + claim.Name + "/" + node,
			Capacity: p.machine.Capacity, Allocatable: p.machine.Allocatable()}
		text, err := json.Marshal(claim)
		if err != nil {
			return nil, err
		}
		return claim, errors.Join(os.WriteFile(file+".new", text, 0o600), os.Rename(file+".new", file))
	}
	return nil, cloudprovider.NewInsufficientCapacityError(errors.New("all nodes of the test cluster are in use"))
}

// Delete requests the termination of an instance. Karpenter repeats it until the instance is gone.
func (p *provider) Delete(ctx context.Context, claim *v1.NodeClaim) error {
	if _, err := p.Get(ctx, claim.Status.ProviderID); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(p.dir, path.Base(claim.Status.ProviderID)+".stop"), nil, 0o600)
}

// Get returns the instance with the given ID.
func (p *provider) Get(ctx context.Context, id string) (*v1.NodeClaim, error) {
	all, err := p.List(ctx)
	if err != nil {
		return nil, err
	}
	for _, claim := range all {
		if claim.Status.ProviderID == id {
			return claim, nil
		}
	}
	return nil, cloudprovider.NewNodeClaimNotFoundError(errors.New("no instance has the ID " + id))
}

// List returns all instances.
func (p *provider) List(context.Context) (all []*v1.NodeClaim, _ error) {
	for _, node := range p.nodes {
		text, err := os.ReadFile(filepath.Join(p.dir, node))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		claim := &v1.NodeClaim{}
		if err = errors.Join(err, json.Unmarshal(text, claim)); err != nil {
			return nil, err
		}
		all = append(all, claim)
	}
	return all, nil
}
