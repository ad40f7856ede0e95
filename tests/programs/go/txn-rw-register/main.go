// Totally available transactions on registers, at read committed. A transaction commits locally, and its writes are
// replicated in the background. Lamport timestamps give all nodes the same order of writes.
//
// Bug "deferred-writes": a transaction does not see its own writes, which violates even read uncommitted.
// Bug "first-write-wins": if a transaction writes a key twice, peers keep the intermediate value. Read uncommitted allows that.
package main

import (
	"sync"
	"time"

	"programs/messaging"
)

type write struct {
	Key, Value any
	Clock      int
	Node       string
}

func (w write) isBefore(other write) bool {
	return w.Clock < other.Clock || w.Clock == other.Clock && w.Node < other.Node
}

var (
	node        = messaging.NewNode()
	bug         = messaging.Bug("deferred-writes", "first-write-wins")
	mutex       sync.Mutex
	clock       int
	latestByKey = map[any]write{}
	history     []write // the writes of this node's own transactions
)

func txn(request messaging.Message) {
	var body struct{ Txn [][3]any }
	request.Decode(&body)
	mutex.Lock()
	defer mutex.Unlock()
	clock++
	start := len(history)
	for index, step := range body.Txn {
		if step[0] == "r" {
			body.Txn[index][2] = latestByKey[step[1]].Value
			continue
		}
		history = append(history, write{step[1], step[2], clock, node.ID})
		if bug != "deferred-writes" {
			latestByKey[step[1]] = history[len(history)-1]
		}
	}
	for _, w := range history[start:] {
		latestByKey[w.Key] = w
	}
	node.Reply(request, messaging.Body{"txn": body.Txn})
}

func replicate(request messaging.Message) {
	var body struct{ Writes []write }
	request.Decode(&body)
	mutex.Lock()
	defer mutex.Unlock()
	for _, w := range body.Writes {
		if w.Clock > clock {
			clock = w.Clock
		}
		// The writes of one transaction have the same timestamp, and arrive together and in order.
		latest := latestByKey[w.Key]
		if latest.isBefore(w) || !w.isBefore(latest) && bug != "first-write-wins" {
			latestByKey[w.Key] = w
		}
	}
	node.Reply(request, nil)
}

func replicateForever(peer string) {
	acknowledged := 0
	for range time.Tick(50 * time.Millisecond) {
		mutex.Lock()
		writes := history[acknowledged:]
		mutex.Unlock()
		if len(writes) > 0 && node.Call(peer, messaging.Body{"type": "replicate", "writes": writes}, nil) == nil {
			acknowledged += len(writes)
		}
	}
}

func main() {
	node.Handle("init", func(messaging.Message) {
		for _, peer := range node.Peers {
			go replicateForever(peer)
		}
	})
	node.Handle("txn", txn)
	node.Handle("replicate", replicate)
	node.Run()
}
