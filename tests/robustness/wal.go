package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// persistedRequests returns the requests in the merged raft logs of all past and present members.
func persistedRequests(lg *zap.Logger, dir string) ([]model.EtcdRequest, error) {
	entries, err := os.ReadDir(filepath.Join(dir, "wal"))
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(filepath.Join(dir, "filtered"))
	var copies []string
	for _, entry := range entries {
		filtered := filepath.Join(dir, "filtered", entry.Name())
		if err := filterLog(lg, filepath.Join(dir, "wal", entry.Name()), filtered); err != nil {
			return nil, fmt.Errorf("%s: %w", entry.Name(), err)
		}
		copies = append(copies, filtered)
	}
	return report.PersistedRequests(lg, copies)
}

// filterLog copies a raft log, and empties the entries that cannot change a key or a lease. etcd's reader panics on
// them: Quorate's requests for alarms and users go through raft, and so do the v2 requests of etcd 3.5.
func filterLog(lg *zap.Logger, from, to string) error {
	state, entries, err := report.ReadWAL(lg, from)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if entry.GetType() == raftpb.EntryNormal && !changesKeys(entry.Data) {
			entry.Data = nil
		}
	}
	copied, err := wal.Create(lg, datadir.ToWALDir(to), nil)
	if err != nil {
		return err
	}
	return errors.Join(copied.Save(state, entries), copied.Close())
}

func changesKeys(data []byte) bool {
	var r etcdserverpb.InternalRaftRequest
	return proto.Unmarshal(data, &r) == nil &&
		(r.Put != nil || r.DeleteRange != nil || r.Txn != nil || r.Compaction != nil || r.LeaseGrant != nil || r.LeaseRevoke != nil)
}
