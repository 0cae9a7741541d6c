package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	storage "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
)

const finalizer = driver + "/attached"

// runAttacher reconciles the VolumeAttachments that Kubernetes' attach/detach controller creates and deletes.
func runAttacher(api kubernetes.Interface) {
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, 15*time.Second))
	add := func(object any) {
		if a := object.(*storage.VolumeAttachment); a.Spec.Attacher == driver {
			queue.Add(a.Name)
		}
	}
	informer := informers.NewSharedInformerFactory(api, 0).Storage().V1().VolumeAttachments().Informer()
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: add, UpdateFunc: func(old, current any) {
		// Ignore the attacher's own updates. After a relist, a new object with the same name also arrives as an update.
		if a, b := old.(*storage.VolumeAttachment), current.(*storage.VolumeAttachment); a.UID != b.UID || !a.DeletionTimestamp.Equal(b.DeletionTimestamp) {
			add(b)
		}
	}})
	go informer.Run(nil)
	for {
		name, _ := queue.Get()
		go func() {
			defer queue.Done(name)
			if err := reconcileAttachment(context.Background(), api, name); err != nil {
				log.Printf("%s: %v", name, err)
				queue.AddRateLimited(name)
			} else {
				queue.Forget(name)
			}
		}()
	}
}

func reconcileAttachment(ctx context.Context, api kubernetes.Interface, name string) error {
	client := api.StorageV1().VolumeAttachments()
	a, err := client.Get(ctx, name, meta.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	report := func(fields map[string]any) error {
		patch, _ := json.Marshal(map[string]any{"status": fields})
		_, err := client.Patch(ctx, name, types.MergePatchType, patch, meta.PatchOptions{}, "status")
		return err
	}
	failed := func(field string, err error) error {
		_ = report(map[string]any{field: storage.VolumeError{Time: meta.Now(), Message: err.Error()}})
		return err
	}
	if a.Spec.Source.PersistentVolumeName == nil {
		return nil
	}
	// The annotation keeps the disk's name for a PersistentVolume that is deleted while it is attached.
	handle := a.Annotations[finalizer]

	if a.DeletionTimestamp != nil {
		if !slices.Contains(a.Finalizers, finalizer) {
			return nil
		}
		delay()
		if err := detach(handle, a.Spec.NodeName); err != nil {
			return failed("detachError", err)
		}
		patch := fmt.Sprintf(`{"metadata": {"$deleteFromPrimitiveList/finalizers": [%q]}}`, finalizer)
		_, err := client.Patch(ctx, name, types.StrategicMergePatchType, []byte(patch), meta.PatchOptions{})
		return err
	}

	if a.Status.Attached {
		return nil
	}
	volume, err := api.CoreV1().PersistentVolumes().Get(ctx, *a.Spec.Source.PersistentVolumeName, meta.GetOptions{})
	if err != nil {
		return failed("attachError", err)
	}
	zone, err := zoneOf(ctx, api, a.Spec.NodeName)
	if err != nil {
		return failed("attachError", err)
	}
	if handle == "" {
		handle = volume.Spec.CSI.VolumeHandle
		meta.SetMetaDataAnnotation(&a.ObjectMeta, finalizer, handle)
		a.Finalizers = append(a.Finalizers, finalizer)
		if _, err := client.Update(ctx, a, meta.UpdateOptions{}); err != nil {
			return err
		}
	}
	delay()
	if err := attach(handle, a.Spec.NodeName, zone); err != nil {
		return failed("attachError", err)
	}
	return report(map[string]any{"attached": true, "attachError": nil})
}

// delay waits for the duration that `disks delay` has set, which may change during the wait.
func delay() {
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		text, _ := os.ReadFile(filepath.Join(dir, "faults", "delay"))
		if requested, _ := time.ParseDuration(strings.TrimSpace(string(text))); time.Since(start) >= requested {
			return
		}
	}
}

func attach(name, node, zone string) error {
	// `disks fail attach` creates this file.
	if _, err := os.Stat(filepath.Join(dir, "faults", "attach")); err == nil {
		return status.Error(codes.Internal, "the storage service failed to attach the disk")
	}
	return withDisk(name, func(d *disk) error {
		if d.Node != "" && d.Node != node {
			return fmt.Errorf("the disk is attached to %s", d.Node)
		}
		if d.Zone != zone {
			return fmt.Errorf("the disk is in zone %s, but %s is in zone %s", d.Zone, node, zone)
		}
		log.Printf("attaching %s to %s", name, node)
		d.Node = node
		return d.save()
	})
}

// detach does not involve the node. A node that still has the disk mounted is left with a fenced device.
func detach(name, node string) error {
	return ignoreNotFound(withDisk(name, func(d *disk) error {
		if d.Node != node {
			return nil
		}
		log.Printf("detaching %s from %s", name, node)
		if err := d.fence(); err != nil {
			return err
		}
		d.Node = ""
		return d.save()
	}))
}

// zoneOf returns the zone of a node. The default is "a", which the kubelet adds as a label when the driver registers.
func zoneOf(ctx context.Context, api kubernetes.Interface, name string) (string, error) {
	n, err := api.CoreV1().Nodes().Get(ctx, name, meta.GetOptions{})
	if err != nil {
		return "", err
	}
	if zone := n.Labels[zoneKey]; zone != "" {
		return zone, nil
	}
	return "a", nil
}
