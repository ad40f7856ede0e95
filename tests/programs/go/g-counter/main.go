// A grow-only counter in the service seq-kv. Each node stores the sum of its own additions under its own key.
//
// Bug "read-then-write": all nodes read, increase and write a single key, which loses concurrent additions.
// Bug "stale-reads": a read does not write first, so seq-kv may respond from an old state.
package main

import (
	"sync/atomic"

	"programs/messaging"
)

const store = "seq-kv"

var (
	node     = messaging.NewNode()
	bug      = messaging.Bug("read-then-write", "stale-reads")
	ownSum   atomic.Int64
	barriers atomic.Int64
)

func write(key string, value any) {
	node.CallUntilAnswered(store, messaging.Body{"type": "write", "key": key, "value": value}, nil)
}

func add(request messaging.Message) {
	var body struct{ Delta int }
	request.Decode(&body)
	if bug == "read-then-write" {
		value, _ := node.ReadInt(store, node.All[0])
		write(node.All[0], value+body.Delta)
	} else {
		node.RaiseTo(store, node.ID, int(ownSum.Add(int64(body.Delta))))
	}
	node.Reply(request, nil)
}

func read(request messaging.Message) {
	if bug != "stale-reads" {
		// A write of a new value takes effect on the newest state, and this node's later reads cannot be older.
		write("barrier-"+node.ID, barriers.Add(1))
	}
	total := 0
	for _, id := range node.All {
		sum, _ := node.ReadInt(store, id)
		total += sum
	}
	node.Reply(request, messaging.Body{"value": total})
}

func main() {
	node.Handle("add", add)
	node.Handle("read", read)
	node.Run()
}
