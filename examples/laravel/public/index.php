<?php

declare(strict_types=1);

use Illuminate\Contracts\Http\Kernel;
use Illuminate\Foundation\Http\Middleware\PreventRequestsDuringMaintenance;
use Illuminate\Http\Request;

$app = require __DIR__ . '/../bootstrap/app.php';
$kernel = $app->make(Kernel::class)->pushMiddleware(PreventRequestsDuringMaintenance::class);
$request = Request::capture();
$kernel->terminate($request, $kernel->handle($request)->send());
