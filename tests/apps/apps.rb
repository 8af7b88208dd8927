# redis-rb and Dalli as their docs show them: ruby apps.rb NAME DOOR PORT KEY
_, door, port, key = ARGV
$stdout.sync = true

def middle
  puts "middle"
  $stdin.gets
end

def equal(found, wanted)
  raise found.inspect unless found == wanted
end

if door == "redis"
  require "redis"
  redis = Redis.new(host: "127.0.0.1", port: port.to_i)
  equal(redis.multi { |all| all.set(key, "1") && all.zadd("#{key}z", 1.5, "ann") }, ["OK", true])
  middle
  equal(redis.eval("return redis.call('incrby', KEYS[1], ARGV[1])", [key], [2]), 3)
  equal(redis.zrange("#{key}z", 0, -1, with_scores: true), [["ann", 1.5]])
else
  require "dalli"
  cache = Dalli::Client.new("127.0.0.1:#{port}", namespace: key, socket_timeout: 60)
  cache.set("a", { cart: [1] })
  equal([cache.add("a", 0), cache.incr("n", 1, 0, 5)], [false, 5])
  middle
  cache.cas("a") { |old| old.merge(paid: true) }
  equal(cache.get_multi("a", "none"), { "a" => { cart: [1], paid: true } })
end
puts "done"
