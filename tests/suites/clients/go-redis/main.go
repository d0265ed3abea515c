// go-redis' cluster client with its default options. The README beside the runner says what it is told and what it
// answers: go-redis ADDRESSES.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"gopkg.in/redis.v5"
)

const (
	name       = "go-redis"
	workers    = 4
	writePause = 10 * time.Millisecond
	errorPause = 20 * time.Millisecond
)

// A value that no other key has.
func valueOf(key string) string {
	return "value of " + key
}

func work(client *redis.ClusterClient, worker int, phase string, ledger *Ledger) {
	for number := 0; !ledger.IsStopping(); number++ {
		key := fmt.Sprintf("%s:%s:%d:%d", name, phase, worker, number)
		if !ledger.NoteWrite(worker, key, client.Set(key, valueOf(key), 0).Err()) {
			time.Sleep(errorPause)
			continue
		}
		value, err := client.Get(key).Result()
		if !ledger.NoteRead(worker, key, value, err) {
			time.Sleep(errorPause)
			continue
		}
		time.Sleep(writePause)
	}
}

// The keys whose writes were acknowledged, in any phase, that are read back otherwise.
func verify(client *redis.ClusterClient, ledgers []*Ledger) any {
	operations := 0
	lost := []string{}
	for _, ledger := range ledgers {
		for _, key := range ledger.acknowledged {
			operations++
			value, err := client.Get(key).Result()
			if (err != nil || value != valueOf(key)) && len(lost) < toldMost {
				lost = append(lost, fmt.Sprintf("%s: %q %v", key, value, err))
			}
		}
	}
	return map[string]any{"operations": operations, "lost": lost}
}

func main() {
	addresses := strings.Split(os.Args[1], ",")
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses})
	defer client.Close()

	var ledgers []*Ledger
	var running sync.WaitGroup
	answers := json.NewEncoder(os.Stdout)
	orders := bufio.NewScanner(os.Stdin)
	for orders.Scan() {
		order, phase, _ := strings.Cut(orders.Text(), " ")
		var answer any
		switch order {
		case "plain":
			answer = plain(client, addresses[0])
		case "load":
			ledger := NewLedger()
			ledgers = append(ledgers, ledger)
			for worker := 0; worker < workers; worker++ {
				running.Add(1)
				go func(worker int) {
					defer running.Done()
					work(client, worker, phase, ledger)
				}(worker)
			}
			ledger.AwaitFirstWrites()
			answer = struct{}{}
		case "end":
			ledger := ledgers[len(ledgers)-1]
			ledger.Stop()
			running.Wait()
			answer = ledger.Answer()
		case "verify":
			answer = verify(client, ledgers)
		default:
			panic("there is no order " + order)
		}
		if err := answers.Encode(answer); err != nil {
			panic(err)
		}
	}
}
