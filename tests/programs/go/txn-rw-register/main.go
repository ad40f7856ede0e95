// Totally available transactions on registers, at read committed. A transaction commits locally, and its writes are
// replicated in the background. Lamport timestamps give all nodes the same order of writes.
//
// Bug "no-isolation": each step is a separate request to lin-kv, so writes form cycles, which even read uncommitted forbids.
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
	bug         = messaging.Bug("no-isolation", "first-write-wins")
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
	for index, step := range body.Txn {
		if step[0] == "r" {
			body.Txn[index][2] = latestByKey[step[1]].Value
		} else {
			latestByKey[step[1]] = write{step[1], step[2], clock, node.ID}
			history = append(history, latestByKey[step[1]])
		}
	}
	node.Reply(request, messaging.Body{"txn": body.Txn})
}

func txnWithoutIsolation(request messaging.Message) {
	var body struct{ Txn [][3]any }
	request.Decode(&body)
	for index, step := range body.Txn {
		if step[0] == "r" {
			var response struct{ Value any }
			node.CallUntilAnswered("lin-kv", messaging.Body{"type": "read", "key": step[1]}, &response)
			body.Txn[index][2] = response.Value
		} else {
			node.CallUntilAnswered("lin-kv", messaging.Body{"type": "write", "key": step[1], "value": step[2]}, nil)
		}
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
	if bug == "no-isolation" {
		node.Handle("txn", txnWithoutIsolation)
	} else {
		node.Handle("txn", txn)
	}
	node.Handle("replicate", replicate)
	node.Run()
}
