// Command flux-apply applies the manifests on its standard input and waits for them, as Flux's kustomize-controller does for a
// Kustomization with `wait: true`. It prints the action for each object, and fails if one becomes Failed.
//
//	flux-apply NAMESPACE <manifests.yaml
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/polling"
	"github.com/fluxcd/cli-utils/pkg/kstatus/polling/clusterreader"
	"github.com/fluxcd/cli-utils/pkg/kstatus/polling/engine"
	"github.com/fluxcd/pkg/ssa"
	"github.com/fluxcd/pkg/ssa/normalize"
	"github.com/fluxcd/pkg/ssa/utils"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
)

var owner = ssa.Owner{Field: "kustomize-controller", Group: "kustomize.toolkit.fluxcd.io"}

// Flux polls every 5 s; a shorter interval also catches a brief Failed. The scenario ends a wait that makes no progress.
var waitOptions = ssa.WaitOptions{Interval: 200 * time.Millisecond, Timeout: 24 * time.Hour, FailFast: true}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "flux-apply:", err)
		os.Exit(1)
	}
}

func run(arguments []string) error {
	if len(arguments) != 1 {
		return errors.New("usage: flux-apply NAMESPACE <manifests.yaml")
	}
	namespace := arguments[0]
	objects, err := utils.ReadObjects(os.Stdin)
	if err != nil {
		return fmt.Errorf("read the manifests: %w", err)
	}
	if len(objects) == 0 {
		return errors.New("no manifest on the standard input")
	}
	for _, object := range objects {
		object.SetNamespace(namespace)
	}
	if err := normalize.UnstructuredList(objects); err != nil {
		return fmt.Errorf("normalise the manifests: %w", err)
	}
	manager, err := newManager()
	if err != nil {
		return fmt.Errorf("connect to Kubernetes: %w", err)
	}
	manager.SetOwnerLabels(objects, "chat", namespace)
	changes, err := manager.ApplyAllStaged(context.Background(), objects, applyOptions())
	if err != nil {
		return fmt.Errorf("apply: %w", err)
	}
	fmt.Println(changes)
	return manager.WaitForSet(changes.ToObjMetadataSet(), waitOptions)
}

func newManager() (*ssa.ResourceManager, error) {
	restConfig, err := config.GetConfig()
	if err != nil {
		return nil, err
	}
	kubernetes, err := client.New(restConfig, client.Options{})
	if err != nil {
		return nil, err
	}
	poller := polling.NewStatusPoller(kubernetes, kubernetes.RESTMapper(), polling.Options{
		ClusterReaderFactory: engine.ClusterReaderFactoryFunc(clusterreader.NewDirectClusterReader),
	})
	return ssa.NewResourceManager(kubernetes, poller, owner), nil
}

// applyOptions reverts edits that were made with kubectl, as kustomize-controller does.
func applyOptions() ssa.ApplyOptions {
	options := ssa.DefaultApplyOptions()
	options.Cleanup = ssa.ApplyCleanupOptions{
		Annotations: []string{corev1.LastAppliedConfigAnnotation},
		FieldManagers: []ssa.FieldManager{
			{Name: "kubectl", OperationType: metav1.ManagedFieldsOperationApply},
			{Name: "kubectl", OperationType: metav1.ManagedFieldsOperationUpdate},
			{Name: "before-first-apply", OperationType: metav1.ManagedFieldsOperationUpdate},
			{Name: owner.Field, OperationType: metav1.ManagedFieldsOperationUpdate},
		},
	}
	return options
}
