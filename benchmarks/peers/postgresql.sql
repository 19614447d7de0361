-- Ships an order as distinv does, in one function call and thus one transaction. The order is atomic,
-- records each line in the ledger, takes effect once per key, and can be found by its reference.

create table stock (
    sku text primary key,
    on_hand bigint not null,
    reserved bigint not null default 0
) with (fillfactor = 70);  -- Updated rows stay on their page, so no index has to change.

create table orders (
    id bigint generated always as identity,
    key text primary key,
    reference text not null,
    at timestamptz not null default now()
);
create index on orders (reference);

create table ledger (
    order_id bigint not null,
    sku text not null,
    delta bigint not null,
    on_hand_after bigint not null,
    primary key (order_id, sku)
);

create function ship(order_key text, order_reference text, skus text[], quantities bigint[])
returns bigint language plpgsql as $$
declare
    new_id bigint;
    shipped_count bigint;
begin
    insert into orders (key, reference) values (order_key, order_reference)
    on conflict do nothing returning id into new_id;
    if new_id is null then  -- This is a retry of an order that was already shipped.
        return (select id from orders where key = order_key);
    end if;
    if cardinality(skus) > 1 then  -- Lock rows in a fixed order to avoid deadlocks.
        perform from stock where sku = any (skus) order by sku for update;
    end if;
    with shipped as (
        update stock set on_hand = on_hand - line.quantity
        from unnest(skus, quantities) as line (sku, quantity)
        where stock.sku = line.sku and on_hand - reserved >= line.quantity
        returning stock.sku, line.quantity, on_hand
    )
    insert into ledger (order_id, sku, delta, on_hand_after)
    select new_id, sku, -quantity, on_hand from shipped;
    get diagnostics shipped_count = row_count;
    if shipped_count < cardinality(skus) then
        raise exception 'insufficient stock';  -- This rolls back the whole order.
    end if;
    return new_id;
end
$$;

-- A checkout is three transactions. Only `reserve` has a key, because the other two act on the id.
-- They do less than in distinv, which also records the reservation and its commit in the ledger.
create table reservations (
    order_id bigint primary key,
    state text not null default 'held',
    expires_at timestamptz not null default now() + interval '15 minutes',
    skus text[] not null,
    quantities bigint[] not null
);
create index on reservations (expires_at) where state = 'held';

create function reserve(order_key text, order_reference text, skus text[], quantities bigint[])
returns bigint language plpgsql as $$
declare
    new_id bigint;
    reserved_count bigint;
begin
    insert into orders (key, reference) values (order_key, order_reference)
    on conflict do nothing returning id into new_id;
    if new_id is null then
        return (select id from orders where key = order_key);
    end if;
    perform from stock where sku = any (skus) order by sku for update;
    update stock set reserved = reserved + line.quantity
    from unnest(skus, quantities) as line (sku, quantity)
    where stock.sku = line.sku and on_hand - reserved >= line.quantity;
    get diagnostics reserved_count = row_count;
    if reserved_count < cardinality(skus) then
        raise exception 'insufficient stock';
    end if;
    insert into reservations (order_id, skus, quantities) values (new_id, skus, quantities);
    return new_id;
end
$$;

create function commit_cart(id bigint) returns bigint language plpgsql as $$
begin
    update reservations set state = 'committed'
    where order_id = id and (state = 'committed' or state = 'held' and expires_at > now());
    if not found then
        raise exception 'the reservation is closed';
    end if;
    return id;
end
$$;

create function fulfill(id bigint) returns bigint language plpgsql as $$
declare
    cart reservations;
begin
    update reservations set state = 'fulfilled' where order_id = id and state = 'committed'
    returning * into cart;
    if not found then
        raise exception 'the reservation is closed';
    end if;
    perform from stock where sku = any (cart.skus) order by sku for update;
    with shipped as (
        update stock set on_hand = on_hand - line.quantity, reserved = reserved - line.quantity
        from unnest(cart.skus, cart.quantities) as line (sku, quantity)
        where stock.sku = line.sku
        returning stock.sku, line.quantity, on_hand
    )
    insert into ledger (order_id, sku, delta, on_hand_after)
    select id, sku, -quantity, on_hand from shipped;
    return id;
end
$$;

-- A transaction holds its row locks until a standby has synced it, which blocks other orders for the
-- same item. These variants commit the order asynchronously, releasing the locks, and then wait for
-- an empty synchronous commit. That syncs both transactions, so the response is just as durable.
-- However, other sessions may meanwhile see data that a crash can still undo.
create procedure ship_early(key text, reference text, skus text[], units bigint[], inout id bigint)
language plpgsql as $$
begin
    id := ship(key, reference, skus, units);
    set local synchronous_commit = off;
    commit;
    perform pg_logical_emit_message(true, '', '');  -- A commit only waits if it wrote something.
end
$$;

create procedure reserve_early(key text, reference text, skus text[], units bigint[], inout id bigint)
language plpgsql as $$
begin
    id := reserve(key, reference, skus, units);
    set local synchronous_commit = off;
    commit;
    perform pg_logical_emit_message(true, '', '');
end
$$;

create procedure fulfill_early(id bigint) language plpgsql as $$
begin
    perform fulfill(id);
    set local synchronous_commit = off;
    commit;
    perform pg_logical_emit_message(true, '', '');
end
$$;

-- Adds the rows that `ship` would leave for the orders of `past_order` in history.py. The indexes
-- exist already and get their entries in the same order, so their pages are just as full.
create function add_history(first_number bigint, end_number bigint) returns void
language sql set work_mem = '256MB' as $$
    with placed as (
        insert into orders (key, reference)
        select md5(number::text)::uuid, 'order-' || lpad(number::text, 9, '0')
        from generate_series(first_number, end_number - 1) as number
        returning id, replace(key, '-', '') as digits
    ), lines as materialized (
        select id, 'SKU-' || lpad(
            (line * 333 + ('x' || substr(digits, line + 1, 7))::bit(28)::int % 333)::text, 4, '0'
        ) as sku
        from placed, generate_series(0, 2) as line
    ), shipped as (
        update stock set on_hand = on_hand - units
        from (select sku, count(*) as units from lines group by sku) as sold
        where stock.sku = sold.sku
    )
    insert into ledger (order_id, sku, delta, on_hand_after)
    select id, sku, -1, on_hand - row_number() over (partition by sku order by id)
    from lines join stock using (sku) order by id, sku;
$$;
