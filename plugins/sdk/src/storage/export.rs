//! The macro that makes a driver a component.

/// Exports a [`Driver`](crate::storage::Driver) as the plugin of this crate.
/// See the example of [`storage`](crate::storage).
#[macro_export]
macro_rules! export_storage {
    ($driver:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::storage::{
                Driver, Layout, Probe, PublishPlan, Removal, Request, Room, StagePlan,
                bindings::exports::sampan::{lifecycle::lifecycle, storage::policy},
            };
            std::thread_local! {
                static DRIVER: std::cell::RefCell<$driver> = Default::default();
            }
            struct Export;
            impl lifecycle::Guest for Export {
                fn describe() -> lifecycle::Description {
                    let described = <$driver as Driver>::describe();
                    lifecycle::Description {
                        name: described.name,
                        version: described.version,
                        summary: described.summary,
                    }
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    DRIVER.with_borrow_mut(|driver| $crate::storage::configure(driver, &config))
                }
            }
            impl policy::Guest for Export {
                fn create(request: Request) -> Result<Layout, String> {
                    DRIVER.with_borrow(|driver| driver.create(&request))
                }
                fn clone(request: Request, source: Layout) -> Result<Layout, String> {
                    DRIVER.with_borrow(|driver| driver.create_from(&request, &source))
                }
                fn expand(request: Request, current: Layout) -> Result<u64, String> {
                    DRIVER.with_borrow(|driver| driver.expand(&request, &current))
                }
                fn modify(request: Request, current: Layout, before: Vec<(String, String)>) -> Result<Layout, String> {
                    DRIVER.with_borrow(|driver| driver.modify(&request, &current, &before))
                }
                fn snapshot(request: Request, current: Layout) -> Result<(), String> {
                    DRIVER.with_borrow(|driver| driver.snapshot(&request, &current))
                }
                fn delete(request: Request, current: Layout) -> Result<Removal, String> {
                    DRIVER.with_borrow(|driver| driver.delete(&request, &current))
                }
                fn attach(request: Request, current: Layout, epoch: u64) -> Result<(), String> {
                    DRIVER.with_borrow(|driver| driver.attach(&request, &current, epoch))
                }
                fn detach(request: Request, current: Layout, epoch: u64) -> Result<(), String> {
                    DRIVER.with_borrow(|driver| driver.detach(&request, &current, epoch))
                }
                fn stage(request: Request, current: Layout, epoch: u64) -> Result<StagePlan, String> {
                    DRIVER.with_borrow(|driver| driver.stage(&request, &current, epoch))
                }
                fn publish(request: Request, current: Layout) -> Result<PublishPlan, String> {
                    DRIVER.with_borrow(|driver| driver.publish(&request, &current))
                }
                fn topology(request: Request, current: Layout) -> Result<Vec<String>, String> {
                    DRIVER.with_borrow(|driver| driver.topology(&request, &current))
                }
                fn capacity(request: Request) -> Result<Room, String> {
                    DRIVER.with_borrow(|driver| driver.capacity(&request))
                }
                fn health(request: Request, current: Layout, probe: Probe) -> Option<String> {
                    DRIVER.with_borrow(|driver| driver.health(&request, &current, &probe))
                }
            }
    $crate::storage::bindings::export_world!(Export with_types_in $crate::storage::bindings);
        };
    };
}
