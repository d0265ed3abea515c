package main

import (
	"fmt"
	"sync"
	"time"
)

// How many of the bad things are told of each kind.
const toldMost = 10

// Ledger is what all workers of a phase have done.
type Ledger struct {
	lock         sync.Mutex
	operations   int
	errors       map[string]int
	wrong        []string
	longestGap   time.Duration
	last         [workers]time.Time
	acknowledged []string
	isStopping   bool
}

// NewLedger has nothing in it yet.
func NewLedger() *Ledger {
	ledger := &Ledger{errors: map[string]int{}, wrong: []string{}}
	for worker := range ledger.last {
		ledger.last[worker] = time.Now()
	}
	return ledger
}

func (ledger *Ledger) success(worker int) {
	ledger.noteGap(worker)
	ledger.last[worker] = time.Now()
	ledger.operations++
}

func (ledger *Ledger) noteGap(worker int) {
	if gap := time.Since(ledger.last[worker]); gap > ledger.longestGap {
		ledger.longestGap = gap
	}
}

// NoteWrite tells whether the write that came back is done.
func (ledger *Ledger) NoteWrite(worker int, key string, err error) bool {
	ledger.lock.Lock()
	defer ledger.lock.Unlock()
	if err != nil {
		ledger.errors[err.Error()]++
		return false
	}
	ledger.success(worker)
	ledger.acknowledged = append(ledger.acknowledged, key)
	return true
}

// NoteRead tells whether the read that came back was answered.
func (ledger *Ledger) NoteRead(worker int, key, value string, err error) bool {
	ledger.lock.Lock()
	defer ledger.lock.Unlock()
	if err != nil {
		ledger.errors[err.Error()]++
		return false
	}
	ledger.success(worker)
	if value != valueOf(key) && len(ledger.wrong) < toldMost {
		ledger.wrong = append(ledger.wrong, fmt.Sprintf("%s: %q", key, value))
	}
	return true
}

// AwaitFirstWrites waits until so much was done as one write of each worker.
func (ledger *Ledger) AwaitFirstWrites() {
	for hasBegun := false; !hasBegun; time.Sleep(10 * time.Millisecond) {
		ledger.lock.Lock()
		hasBegun = ledger.operations >= workers
		ledger.lock.Unlock()
	}
}

// Stop tells the workers to end. One that had no success lately has a gap up to now.
func (ledger *Ledger) Stop() {
	ledger.lock.Lock()
	defer ledger.lock.Unlock()
	for worker := range ledger.last {
		ledger.noteGap(worker)
	}
	ledger.isStopping = true
}

// IsStopping tells whether the workers are to end.
func (ledger *Ledger) IsStopping() bool {
	ledger.lock.Lock()
	defer ledger.lock.Unlock()
	return ledger.isStopping
}

// Answer is what `end` is answered with.
func (ledger *Ledger) Answer() any {
	return map[string]any{
		"operations": ledger.operations,
		"errors":     ledger.errors,
		"wrong":      ledger.wrong,
		"gap_ms":     ledger.longestGap.Milliseconds(),
	}
}
