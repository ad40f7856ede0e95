run: exec redis-server --protected-mode no --save ""
client: redis_client.py:Client
