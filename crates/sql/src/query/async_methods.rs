//! The asynchronous methods of DataFusion's traits, without `#[async_trait]`.
//!
//! Their signatures have bounds between lifetimes. Under such bounds the compiler proves that a future is `Send` without its
//! cache, and so again for each type that the future can reach. Eleven of these methods took half of the time in which Rust 1.95
//! checked this crate. Here the future is boxed in an inner function, which has no bounds.

/// `TableProvider::scan`, by an `async fn` with the same parameters.
macro_rules! scan_by {
    ($table:ident::$method:ident) => {
        fn scan<'t: 'all, 's: 'all, 'p: 'all, 'f: 'all, 'all>(
            &'t self,
            state: &'s dyn Session,
            projection: Option<&'p Vec<usize>>,
            filters: &'f [Expr],
            limit: Option<usize>,
        ) -> $crate::query::async_methods::Boxed<'all, Arc<dyn ExecutionPlan>> {
            fn boxed<'a>(
                table: &'a $table,
                state: &'a dyn Session,
                projection: Option<&'a Vec<usize>>,
                filters: &'a [Expr],
                limit: Option<usize>,
            ) -> $crate::query::async_methods::Boxed<'a, Arc<dyn ExecutionPlan>> {
                Box::pin(table.$method(state, projection, filters, limit))
            }
            boxed(self, state, projection, filters, limit)
        }
    };
}

/// `AsyncScalarUDFImpl::invoke_async_with_args`, by an `async fn` with the same parameters.
macro_rules! invoke_by {
    ($function:ident::$method:ident) => {
        fn invoke_async_with_args<'f: 'all, 'all>(
            &'f self,
            args: ScalarFunctionArgs,
        ) -> $crate::query::async_methods::Boxed<'all, ColumnarValue> {
            fn boxed(
                function: &$function,
                args: ScalarFunctionArgs,
            ) -> $crate::query::async_methods::Boxed<'_, ColumnarValue> {
                Box::pin(function.$method(args))
            }
            boxed(self, args)
        }
    };
}

pub(super) use {invoke_by, scan_by};

pub(super) type Boxed<'a, T> = futures::future::BoxFuture<'a, datafusion::common::Result<T>>;
