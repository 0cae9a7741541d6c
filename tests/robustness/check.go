package main

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

// What must succeed during each operation. A history without answers is linearizable, but proves nothing.
const (
	minReads, minWrites, minEvents = 20, 20, 100
	minSuccessRate                 = 0.75
)

// checkCoverage checks that the traffic went on during each operation, and reached each member.
func (h *history) checkCoverage() error {
	var errs []error
	for _, w := range h.windows {
		reads, writes := 0, 0
		for _, r := range h.reports {
			for _, op := range r.KeyValue {
				if op.Call < w.start.Nanoseconds() || op.Return > w.end.Nanoseconds() {
					continue
				}
				if isAcknowledgedWrite(op) {
					writes++
				} else if op.Output.(model.MaybeEtcdResponse).Range != nil {
					reads++
				}
			}
		}
		requests := traffic.CalculateStats(h.reports, w.start, w.end)
		events := traffic.CalculateWatchStats(h.reports, w.start, w.end).Events
		out.Printf("  %s: %.0f s, %d of %d requests succeeded (%d reads, %d writes), %d watch events",
			w.name, requests.Period.Seconds(), requests.Successes, requests.Successes+requests.Failures, reads, writes, events)
		if reads < minReads || writes < minWrites || events < minEvents || requests.SuccessRate() < minSuccessRate {
			errs = append(errs, fmt.Errorf("too little traffic succeeded during %q", w.name))
		}
	}
	silent := maps.Clone(h.voters)
	for _, r := range h.reports {
		for _, op := range r.KeyValue {
			delete(silent, uint64(op.Output.(model.MaybeEtcdResponse).MemberID))
		}
	}
	for _, m := range silent {
		errs = append(errs, fmt.Errorf("member %s answered no request", m.name))
	}
	return errors.Join(errs...)
}

func isAcknowledgedWrite(op porcupine.Operation) bool {
	response := op.Output.(model.MaybeEtcdResponse)
	return response.Txn != nil && !response.Txn.Failure &&
		slices.ContainsFunc(op.Input.(model.EtcdRequest).Txn.OperationsOnSuccess, func(o model.EtcdOperation) bool {
			return o.Type == model.PutOperation
		})
}

func (h *history) validate(lg *zap.Logger, reports []report.ClientReport) validate.RobustnessResult {
	return validate.ValidateAndReturnVisualize(lg, validate.Config{ExpectRevisionUnique: h.uniqueRevisions}, reports, h.persisted, waitLimit)
}

// checkGuarantees demands a success of each check. The result's own Error method accepts a check that was skipped.
func (h *history) checkGuarantees(lg *zap.Logger, dir string) error {
	result := h.validate(lg, h.reports)
	var errs []error
	demand := func(check string, r validate.Result) {
		if r.Status == validate.Unknown {
			errs = append(errs, fmt.Errorf("%s: skipped", check))
		} else if r.Status != validate.Success {
			errs = append(errs, fmt.Errorf("%s: %s", check, r))
		}
	}
	demand("assumptions", result.Assumptions)
	demand("linearizability", result.Linearization.Result)
	demand("watch guarantees", result.Watch)
	demand("reads at old revisions", result.Serializable)
	if l := result.Linearization; l.Status == validate.Failure {
		errs = append(errs, porcupine.VisualizePath(l.Model, l.Info, filepath.Join(dir, "history.html")))
	}
	if len(errs) == 0 {
		out.Printf("  linearizability, watch guarantees and reads at old revisions hold (%d requests in the raft log)", len(h.persisted))
	}
	return errors.Join(errs...)
}

// checkValidator checks that the validator rejects a valid history once a write or a watch event is missing from it.
func (h *history) checkValidator() error {
	if r := h.validate(zap.NewNop(), withoutWrite(h.reports)).Linearization; r.Status != validate.Failure {
		return fmt.Errorf("the validator did not reject the history without a write: %q", r.Result)
	}
	if r := h.validate(zap.NewNop(), withoutEvent(h.reports, h.windows[0].start)).Watch; r.Status != validate.Failure {
		return fmt.Errorf("the validator did not reject the history without a watch event: %q", r)
	}
	out.Printf("  the validator rejects this history without one write, and without one watch event")
	return nil
}

// withoutWrite returns a copy of the reports that lacks the first acknowledged write of one client.
func withoutWrite(reports []report.ClientReport) []report.ClientReport {
	reports = slices.Clone(reports)
	// The first client is the driver's own, whose only write may be the last of the history.
	for i := 1; i < len(reports); i++ {
		if j := slices.IndexFunc(reports[i].KeyValue, isAcknowledgedWrite); j >= 0 {
			reports[i].KeyValue = slices.Delete(slices.Clone(reports[i].KeyValue), j, j+1)
			break
		}
	}
	return reports
}

// withoutEvent returns a copy of the reports that lacks one watch event after the given time. The watch must have
// received a later event, because a watch may end at any point.
func withoutEvent(reports []report.ClientReport, after time.Duration) []report.ClientReport {
	reports = slices.Clone(reports)
	hasEvents := func(r model.WatchResponse) bool { return r.Time > after && len(r.Events) > 0 }
	for i, r := range reports {
		for j, watch := range r.Watch {
			k := slices.IndexFunc(watch.Responses, hasEvents)
			if k < 0 || watch.Request.Revision <= 0 || !slices.ContainsFunc(watch.Responses[k+1:], hasEvents) {
				continue
			}
			responses := slices.Clone(watch.Responses)
			responses[k].Events = responses[k].Events[1:]
			reports[i].Watch = slices.Clone(r.Watch)
			reports[i].Watch[j].Responses = responses
			return reports
		}
	}
	return reports
}

// save writes the clients' reports in the format of etcd's own tests.
func (h *history) save(lg *zap.Logger, dir string) error {
	r, err := report.NewTestReport(lg, filepath.Join(dir, "history"), nil, &report.TrafficDetail{ExpectUniqueRevision: h.uniqueRevisions})
	if err != nil {
		return err
	}
	r.SetClientReports(h.reports)
	return r.SaveEtcdData()
}
