package main

import (
	"context"
	"fmt"
)

// A member is a voter as etcd and the operating system report it. Quorate's status is no evidence of an operation.
type member struct {
	name, url, version, process string
	leader                      bool
	dbSize                      int64
}

// members maps etcd's member IDs to the members.
type members map[uint64]member

// observe fails unless every member is a voter that responds.
func (c *cluster) observe(ctx context.Context) (members, error) {
	list, err := c.observer.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	now := members{}
	for _, endpoint := range c.endpoints {
		s, err := c.observer.Status(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		for _, m := range list.Members {
			if m.ID == s.Header.MemberId && !m.IsLearner && len(m.ClientURLs) > 0 {
				now[m.ID] = member{m.Name, m.ClientURLs[0], s.Version, c.process(m.Name), s.Leader == m.ID, s.DbSize}
			}
		}
	}
	if len(now) != len(list.Members) {
		return nil, fmt.Errorf("%d of %d members are voters that respond", len(now), len(list.Members))
	}
	return now, nil
}

// settle waits until Quorate has finished its work, and the members are as done demands.
func (c *cluster) settle(ctx context.Context, done func(members) bool) (now members, err error) {
	err = wait(ctx, func(ctx context.Context) (err error) {
		if err := c.status().unsettled(); err != nil {
			return err
		}
		if now, err = c.observe(ctx); err == nil && !done(now) {
			return fmt.Errorf("the status is Ready, but the members are %+v", now)
		}
		return err
	})
	return now, err
}

// advance waits until the traffic has written another 100 revisions, which is enough for two raft snapshots.
func (c *cluster) advance(ctx context.Context) error {
	var target int64
	return wait(ctx, func(ctx context.Context) error {
		response, err := c.observer.Get(ctx, "revision")
		if err != nil {
			return err
		}
		if target == 0 {
			target = response.Header.Revision + 100
		}
		if response.Header.Revision < target {
			return fmt.Errorf("the traffic has reached revision %d of %d", response.Header.Revision, target)
		}
		return nil
	})
}

// count returns the number of members for which test holds.
func (ms members) count(test func(id uint64, m member) bool) (n int) {
	for id, m := range ms {
		if test(id, m) {
			n++
		}
	}
	return n
}

// kept counts the members that are also in before.
func (ms members) kept(before members) int {
	return ms.count(func(id uint64, _ member) bool { return before.has(id) })
}

// restarted counts the members that ran in another process before.
func (ms members) restarted(before members) int {
	return ms.count(func(id uint64, m member) bool {
		return before.has(id) && m.process != "" && m.process != before[id].process
	})
}

// replaced reports whether a new member has taken the place of the member id, and all others have stayed.
func (ms members) replaced(before members, id uint64) bool {
	return len(ms) == len(before) && !ms.has(id) && ms.kept(before) == len(before)-1
}

func (ms members) has(id uint64) bool {
	_, ok := ms[id]
	return ok
}

// leader returns the ID of the leader, or 0.
func (ms members) leader() uint64 {
	for id, m := range ms {
		if m.leader {
			return id
		}
	}
	return 0
}
