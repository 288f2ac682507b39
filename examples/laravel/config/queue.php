<?php

declare(strict_types=1);

return [
    'default' => 'insi',
    'connections' => [
        'sync' => ['driver' => 'sync'],
        'insi' => [
            'driver' => 'insi',
            'endpoint' => env('INSI_ENDPOINT'),
            'key' => env('INSI_API_KEY'),
            'secret' => env('INSI_POST_SECRET'),
            'prefix' => 'shop:',
            'queue' => 'default',
            'tries' => 3, // these two replace the options of queue:work
            'backoff' => 0,
            'after_commit' => true,
            'database' => env('DB_CONNECTION'), // jobs wait while it is down
        ],
    ],
    'failed' => ['driver' => 'null'],
];
