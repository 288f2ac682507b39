<?php

declare(strict_types=1);

use App\Jobs\BillOrder;
use Illuminate\Http\Request;
use Illuminate\Http\Response;
use Illuminate\Support\Facades\Route;

Route::post('/orders', function (Request $request): Response {
    $order = $request->input('order');
    abort_unless(is_string($order), 400, 'The field "order" must be a string.');
    BillOrder::dispatch($order);

    return new Response(status: 202);
});
