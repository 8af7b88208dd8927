<?php
// Each request has a client of its own, as under a web server.
require getenv("PREDIS") . "/autoload.php";
require "manual.php";

for ($number = 0; !file_exists("enough"); $number++) {
    try {
        (new Predis\Client($sentinels, $options))->set("key:$number", $number);
        file_put_contents("accepted", "$number\n", FILE_APPEND);
    } catch (Predis\PredisException $error) {
        echo $number, " ", $error->getMessage(), "\n";
    }
    usleep(50_000);
}
