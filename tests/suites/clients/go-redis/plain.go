package main

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"gopkg.in/redis.v5"
)

// A check tells how many operations it was.
type check struct {
	name string
	run  func(client *redis.ClusterClient, address string) (int, error)
}

var checks = []check{
	{"strings", checkStrings},
	{"counters", checkCounters},
	{"expiry", checkExpiry},
	{"several keys", checkSeveralKeys},
	{"any slots", checkAnySlots},
	{"pipelines", checkPipelines},
	{"binary", checkBinary},
	{"big", checkBig},
	{"whole cluster", checkWholeCluster},
}

// What the library offers, one after the other.
func plain(client *redis.ClusterClient, address string) any {
	operations := 0
	problems := map[string]string{}
	for _, check := range checks {
		done, err := check.run(client, address)
		operations += done
		problems[check.name] = ""
		if err != nil {
			problems[check.name] = err.Error()
		}
	}
	return map[string]any{"operations": operations, "checks": problems}
}

func plainKey(rest any) string {
	return fmt.Sprintf("%s:plain:%v", name, rest)
}

// The first error, or that what was seen is not what was wanted.
func expect(seen, wanted any, err error) error {
	if err != nil {
		return err
	}
	if fmt.Sprint(seen) != fmt.Sprint(wanted) {
		return fmt.Errorf("%.200v instead of %.200v", seen, wanted)
	}
	return nil
}

func checkStrings(client *redis.ClusterClient, _ string) (int, error) {
	for number := 0; number < 100; number++ {
		key := plainKey(number)
		if err := client.Set(key, valueOf(key), 0).Err(); err != nil {
			return 0, err
		}
		value, err := client.Get(key).Result()
		if err := expect(value, valueOf(key), err); err != nil {
			return 0, err
		}
	}
	deleted, err := client.Del(plainKey(0)).Result()
	if err := expect(deleted, 1, err); err != nil {
		return 0, err
	}
	if err := client.Get(plainKey(0)).Err(); err != redis.Nil {
		return 0, fmt.Errorf("%v instead of nothing", err)
	}
	return 202, nil
}

func checkCounters(client *redis.ClusterClient, _ string) (int, error) {
	for number := 1; number <= 10; number++ {
		sum, err := client.Incr(plainKey("counter")).Result()
		if err := expect(sum, number, err); err != nil {
			return 0, err
		}
	}
	sum, err := client.IncrBy(plainKey("counter"), 32).Result()
	return 11, expect(sum, 42, err)
}

func checkExpiry(client *redis.ClusterClient, _ string) (int, error) {
	key := plainKey("mortal")
	if err := client.Set(key, "x", 100*time.Second).Err(); err != nil {
		return 0, err
	}
	left, err := client.TTL(key).Result()
	if err != nil || left < 98*time.Second || left > 100*time.Second {
		return 0, fmt.Errorf("%v left: %v", left, err)
	}
	if err := client.Set(plainKey("brief"), "x", 50*time.Millisecond).Err(); err != nil {
		return 0, err
	}
	time.Sleep(100 * time.Millisecond)
	if err := client.Get(plainKey("brief")).Err(); err != redis.Nil {
		return 0, fmt.Errorf("%v instead of nothing", err)
	}
	return 4, nil
}

func checkSeveralKeys(client *redis.ClusterClient, _ string) (int, error) {
	var keys, values []string
	var pairs []interface{}
	for number := 0; number < 20; number++ {
		key := plainKey(fmt.Sprintf("{tag}:%d", number))
		keys, values = append(keys, key), append(values, valueOf(key))
		pairs = append(pairs, key, valueOf(key))
	}
	if err := client.MSet(pairs...).Err(); err != nil {
		return 0, err
	}
	seen, err := client.MGet(keys...).Result()
	return 2, expect(seen, values, err)
}

// Keys of any slots are served to who has not asked for the map.
func checkAnySlots(_ *redis.ClusterClient, address string) (int, error) {
	lone := redis.NewClient(&redis.Options{Addr: address})
	defer lone.Close()
	keys := []string{plainKey("a"), plainKey("b")}
	if err := lone.MSet(keys[0], "1", keys[1], "2").Err(); err != nil {
		return 0, err
	}
	values, err := lone.MGet(keys...).Result()
	return 2, expect(values, []string{"1", "2"}, err)
}

// Writes and reads go each in a pipeline of their own: without the map the library sends each command to any node.
func checkPipelines(client *redis.ClusterClient, _ string) (int, error) {
	writes, reads := client.Pipeline(), client.Pipeline()
	defer writes.Close()
	defer reads.Close()
	var values []*redis.StringCmd
	for number := 0; number < 200; number++ {
		key := plainKey(fmt.Sprintf("pipe:%d", number))
		writes.Set(key, valueOf(key), 0)
		values = append(values, reads.Get(key))
	}
	if _, err := writes.Exec(); err != nil {
		return 0, err
	}
	if _, err := reads.Exec(); err != nil {
		return 0, err
	}
	for number, read := range values {
		value, err := read.Result()
		if err := expect(value, valueOf(plainKey(fmt.Sprintf("pipe:%d", number))), err); err != nil {
			return 0, err
		}
	}
	return 400, nil
}

func checkBinary(client *redis.ClusterClient, _ string) (int, error) {
	value := make([]byte, 256)
	for at := range value {
		value[at] = byte(at)
	}
	return 2, roundTrip(client, plainKey("binary")+"\x00\r\n\xff", value)
}

func checkBig(client *redis.ClusterClient, _ string) (int, error) {
	value := make([]byte, 4<<20)
	if _, err := rand.Read(value); err != nil {
		return 0, err
	}
	return 2, roundTrip(client, plainKey("big"), value)
}

// forEachMaster replaces ClusterClient.ForEachMaster, which needs the slot map. Version 5 cannot parse the replies to
// COMMAND and CLUSTER SLOTS of Redis 7.0, so it never has one.
func forEachMaster(client *redis.ClusterClient, visit func(*redis.Client) error) error {
	nodes, err := client.ClusterNodes().Result()
	if err != nil {
		return err
	}
	for _, line := range strings.Split(strings.TrimSpace(nodes), "\n") {
		fields := strings.Fields(line)
		if !strings.Contains(fields[2], "master") {
			continue
		}
		master := redis.NewClient(&redis.Options{Addr: strings.Split(fields[1], "@")[0]})
		err := visit(master)
		master.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// Each master tells of its own keys.
func checkWholeCluster(client *redis.ClusterClient, _ string) (int, error) {
	flush := func(master *redis.Client) error { return master.FlushAll().Err() }
	if err := forEachMaster(client, flush); err != nil {
		return 0, err
	}
	for number := 0; number < 300; number++ {
		if err := client.Set(plainKey(fmt.Sprintf("all:%d", number)), "x", 0).Err(); err != nil {
			return 0, err
		}
	}
	var keys, found int64
	err := forEachMaster(client, func(master *redis.Client) error {
		size, err := master.DbSize().Result()
		keys += size
		names := master.Keys(plainKey("*")).Val()
		found += int64(len(names))
		return err
	})
	if err := expect([]int64{keys, found}, []int64{300, 300}, err); err != nil {
		return 0, err
	}
	return 303, forEachMaster(client, flush)
}

func roundTrip(client *redis.ClusterClient, key string, value []byte) error {
	if err := client.Set(key, value, 0).Err(); err != nil {
		return err
	}
	seen, err := client.Get(key).Bytes()
	if err == nil && !bytes.Equal(seen, value) {
		err = errors.New("other bytes than were written")
	}
	return err
}
