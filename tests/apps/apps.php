<?php
// PHP's sessions and phpredis as their docs show them: php apps.php NAME DOOR PORT KEY
[, $name, $door, $port, $key] = $argv;
set_error_handler(fn($level, $text) => throw new ErrorException($text));

// Not by `echo`: PHP starts no session once it has printed.
function middle() {
    fwrite(STDOUT, "middle\n");
    fgets(STDIN);
}

function equal($found, $wanted) {
    if ($found !== $wanted) throw new Exception(var_export($found, true));
}

function session($door, $port, $key) {
    ini_set("session.save_handler", $door);
    ini_set("session.save_path", $door == "redis" ? "tcp://127.0.0.1:$port" : "127.0.0.1:$port");
    ini_set("redis.session.locking_enabled", "1");
    foreach ([1, 2, 3, 4] as $visit) {
        session_id($key);
        session_start();
        equal($_SESSION["visits"] = ($_SESSION["visits"] ?? 0) + 1, $visit);
        if ($visit == 2) middle();
        session_write_close();
        $_SESSION = [];
    }
}

function client($door, $port, $key) {
    $redis = new Redis();
    $redis->connect("127.0.0.1", (int) $port);
    equal($redis->multi()->set($key, "1")->zAdd("{$key}z", 1.5, "ann")->exec(), [true, 1]);
    middle();
    equal($redis->eval("return redis.call('incrby', KEYS[1], ARGV[1])", [$key, 2], 1), 3);
    equal($redis->zRange("{$key}z", 0, -1, true), ["ann" => 1.5]);
}

function allKeys($door, $port, $key) {
    $memcached = new Memcached();
    $memcached->addServer("127.0.0.1", (int) $port);
    equal($memcached->setMulti(["{$key}a" => 1, "{$key}b" => 2]), true);
    middle();
    equal($memcached->delete("{$key}a"), true);
    equal(array_values(preg_grep("/^$key/", $memcached->getAllKeys())), ["{$key}b"]);
}

$name($door, $port, $key);
fwrite(STDOUT, "done\n");
